"""python main.py LIMITER STORE PORT serves one route. STORE is the address of rlserver or Redis."""

# Only the benchmark installs slowapi.
# mypy: disable-error-code="import-not-found"

import sys

import uvicorn
from fastapi import FastAPI
from slowapi import Limiter
from slowapi.middleware import SlowAPIASGIMiddleware
from slowapi.util import get_remote_address

from rlserver import AsyncLimiter
from rlserver.asgi import RateLimitMiddleware

limiter, address, port = sys.argv[1:]
app = FastAPI()
if limiter == "rlserver":
    app.add_middleware(RateLimitMiddleware, limiter=AsyncLimiter(address, fail_open=False))
else:
    app.state.limiter = Limiter(
        key_func=get_remote_address,
        default_limits=["1000000000/day"],
        storage_uri=f"redis://{address}",
        headers_enabled=limiter == "headers",
    )
    app.add_middleware(SlowAPIASGIMiddleware)


@app.get("/items")
async def items() -> list[str]:
    return ["a", "b"]


uvicorn.run(app, host="127.0.0.1", port=int(port), access_log=False)
