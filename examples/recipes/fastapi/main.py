"""An API whose requests pass only if the policies of rlserver allow them."""

import os

from fastapi import FastAPI

from rlserver import AsyncLimiter
from rlserver.asgi import RateLimitMiddleware

timeout = int(os.environ.get("LIMITER_TIMEOUT_MS", "50")) / 1000
limiter = AsyncLimiter(os.environ.get("RLSERVER", "127.0.0.1:7379"), timeout=timeout)
app = FastAPI()
app.add_middleware(RateLimitMiddleware, limiter=limiter, api_key_header="X-Api-Key")


@app.get("/items")
async def items() -> list[str]:
    return ["a", "b"]
