"""An API whose requests pass only if the policies of rlserver allow them."""

import asyncio
import os
from collections.abc import Awaitable, Callable

from fastapi import FastAPI, Request
from fastapi.responses import JSONResponse, Response
from redis.asyncio import Redis
from redis.asyncio.retry import Retry
from redis.backoff import NoBackoff
from redis.exceptions import RedisError

host, port = os.environ.get("RLSERVER", "127.0.0.1:7379").split(":")
# Give up on a decision after 50 ms.
limiter = Redis(
    host=host,
    port=int(port),
    socket_timeout=0.05,
    socket_connect_timeout=0.05,
    retry=Retry(NoBackoff(), 0),  # a retry would charge the request again
)
# Names by API key. A key must not become a client, because clients are shown in clear.
customers = {"ada-secret": "ada", "bob-secret": "bob"}
app = FastAPI()


@app.middleware("http")
async def limit(request: Request, call_next: Callable[[Request], Awaitable[Response]]) -> Response:
    key = request.headers.get("x-api-key", "")
    address = request.client.host if request.client else "unknown"
    client = customers.get(key, address)
    path = request.scope["path"].replace("?", "%3F")  # the decoded path that the router uses
    if len(path.encode()) > 2000:  # RL.CHECK accepts endpoints of at most 2,048 bytes
        return JSONResponse({"title": "URI too long"}, 414)
    endpoint = f"{request.method} {path}"
    try:
        allowed, _, remaining, wait_ms, *_ = await limiter.execute_command("RL.CHECK", client, "ENDPOINT", endpoint)
    except (RedisError, OSError, asyncio.TimeoutError):
        return await call_next(request)  # rlserver is unavailable, so allow the request
    if not allowed:
        seconds = max(1, -(-wait_ms // 1000))  # rounded up
        return JSONResponse({"title": "Too many requests"}, 429, {"Retry-After": str(seconds)})
    response = await call_next(request)
    response.headers["X-RateLimit-Remaining"] = str(remaining)
    return response


@app.get("/items")
async def items() -> list[str]:
    return ["a", "b"]
