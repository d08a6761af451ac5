"""An API whose requests pass only if the policies of rlserver allow them."""

import asyncio
import os

from fastapi import FastAPI, Request
from fastapi.responses import JSONResponse
from redis.asyncio import Redis
from redis.asyncio.retry import Retry
from redis.backoff import NoBackoff
from redis.exceptions import RedisError

host, port = os.environ.get("RLSERVER", "127.0.0.1:7379").split(":")
# What takes longer than 50 ms is no decision.
limiter = Redis(
    host=host,
    port=int(port),
    socket_timeout=0.05,
    socket_connect_timeout=0.05,
    retry=Retry(NoBackoff(), 0),  # a retry would charge the request again
)
customers = {"ada", "bob"}  # whose keys were sold: an invented one earns no limit of its own
app = FastAPI()


@app.middleware("http")
async def limit(request: Request, call_next):
    key = request.headers.get("x-api-key")
    client = key if key in customers else request.client.host
    path = request.scope["path"].replace("?", "%3F")  # decoded, as the routes see it
    if len(path.encode()) > 2000:  # more than policies can be asked about
        return JSONResponse({"title": "URI too long"}, 414)
    endpoint = f"{request.method} {path}"
    try:
        allowed, _, remaining, wait_ms, *_ = await limiter.execute_command("RL.CHECK", client, "ENDPOINT", endpoint)
    except (RedisError, OSError, asyncio.TimeoutError):
        return await call_next(request)  # nobody counts: it passes
    if not allowed:
        seconds = max(1, -(-wait_ms // 1000))  # rounded up
        return JSONResponse({"title": "Too many requests"}, 429, {"Retry-After": str(seconds)})
    response = await call_next(request)
    response.headers["X-RateLimit-Remaining"] = str(remaining)
    return response


@app.get("/items")
async def items():
    return ["a", "b"]
