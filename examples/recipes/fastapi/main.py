"""An API whose requests pass only if the policies of rlserver allow them."""

import os

from fastapi import FastAPI

from rlserver import AsyncLimiter
from rlserver.asgi import RateLimitMiddleware

limiter = AsyncLimiter(os.environ.get("RLSERVER", "127.0.0.1:7379"))
app = FastAPI()
app.add_middleware(RateLimitMiddleware, limiter=limiter, api_key_header="X-Api-Key")


@app.get("/items")
async def items() -> list[str]:
    return ["a", "b"]
