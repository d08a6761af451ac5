"""An API for a language model that is sold in plans. All their limits and prices are in plans.yaml."""

import asyncio
import csv
import json
import logging
import math
import os
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Annotated

import httpx
import uvicorn
from fastapi import BackgroundTasks, Depends, FastAPI, HTTPException, Request, Response
from fastapi.responses import StreamingResponse
from quota_mail import mail_near_quota
from starlette.datastructures import Headers
from starlette.types import Scope

from rlserver import AsyncLimiter, Identity, LimiterError, UnavailableError, Usage, set_cost
from rlserver.asgi import RateLimitMiddleware

MAX_PROMPT_BYTES = 64 * 1024
MAX_ANSWER_TOKENS = 1000
BYTES_PER_TOKEN = 4  # an estimate; a tokenizer is more exact
# A request that arrives while the server closes an idle connection gets a reset, and callers do not repeat a POST.
# So callers must close first: Go does after 90 seconds, and many load balancers after 60. uvicorn's default is 5.
IDLE_SECONDS = 120
MODEL_URL = os.environ["MODEL_URL"]
MODEL = os.environ["MODEL"]
EMBED_URL = MODEL_URL.removesuffix("/chat/completions") + "/embeddings"
MAIL_URL = os.environ.get("MAIL_URL")

log = logging.getLogger(__name__)
with Path(__file__).with_name("customers.csv").open() as file:  # stands for your database
    customers = {row["api_key"]: row["client"] for row in csv.DictReader(file)}
http = httpx.AsyncClient(timeout=60, limits=httpx.Limits(max_connections=None))
timeout = int(os.environ.get("LIMITER_TIMEOUT_MS", "200")) / 1000
limiter = AsyncLimiter(os.environ.get("RLSERVER", "127.0.0.1:7379").split(","), timeout=timeout)


def estimate(scope: Scope) -> Identity:
    """Reserve a chat's prompt and its longest answer. rlserver finds the customer and the plan by the API key."""
    if scope["path"].removeprefix(scope.get("root_path", "")) != "/chat":
        return {"costs": {"tokens": 0}}
    length = min(int(Headers(scope=scope).get("content-length", MAX_PROMPT_BYTES)), MAX_PROMPT_BYTES)
    return {"costs": {"tokens": math.ceil(length / BYTES_PER_TOKEN) + MAX_ANSWER_TOKENS}}


app = FastAPI()
app.add_middleware(
    RateLimitMiddleware,
    limiter=limiter,
    api_key_header="Authorization",
    identify=estimate,
    handler_cost=True,
    count_if={"price": lambda status: status < 300},  # a redirect or an error costs no credits
    exclude=["GET /health"],
)


async def authenticate(request: Request, tasks: BackgroundTasks) -> str:
    set_cost(request, costs={"tokens": 0})  # until the model is asked
    key = request.headers.get("authorization", "").rpartition(" ")[2]  # after Bearer
    customer = customers.get(key)
    if customer is None:
        raise HTTPException(401, "unknown API key")
    tasks.add_task(check_quotas, customer)  # runs after the response, and so after the settlement
    return customer


async def check_quotas(customer: str) -> None:
    try:
        await mail_near_quota(limiter, customer, send_mail)
    except (LimiterError, httpx.HTTPError) as error:
        log.warning("cannot tell %s about its quotas: %r", customer, error)


async def send_mail(customer: str, text: str) -> None:
    if MAIL_URL:
        (await http.post(MAIL_URL, json={"to": customer, "text": text})).raise_for_status()
    else:
        log.warning("mail to %s: %s", customer, text)


async def read_prompt(request: Request) -> bytes:
    prompt = b""
    async for part in request.stream():
        prompt += part
        if len(prompt) > MAX_PROMPT_BYTES:
            raise HTTPException(413, "the prompt must be at most 64 KiB")
    return prompt


Customer = Annotated[str, Depends(authenticate)]
Prompt = Annotated[bytes, Depends(read_prompt)]


@app.get("/health")
async def health() -> str:
    return "ok"


@app.get("/models")
async def models(_: Customer) -> list[str]:
    return [MODEL]


@app.get("/usage")
async def usage(customer: Customer) -> list[Usage]:
    try:
        return await limiter.usage(customer, all=True)
    except UnavailableError as error:
        raise HTTPException(503, "the usage is unavailable") from error


@app.post("/embed")
async def embed(request: Request, _: Customer, prompt: Prompt) -> Response:
    try:
        answer = await http.post(EMBED_URL, json={"model": MODEL, "input": prompt.decode(errors="replace")})
        return Response(answer.raise_for_status().content, media_type="application/json")
    except httpx.HTTPError as error:
        raise model_failed(request, error) from error


def model_failed(request: Request, error: httpx.HTTPError) -> HTTPException:
    log.warning("the model failed: %r", error)
    set_cost(request, costs={"tokens": 0, "price": 0})
    return HTTPException(502, "the model failed")


async def ask_model(request: Request, _: Customer, prompt: Prompt) -> AsyncIterator[AsyncIterator[bytes]]:
    """Provide the model's answer. A dependency can close it even if the response never begins to read it."""
    body = {
        "model": MODEL,
        "messages": [{"role": "user", "content": prompt.decode(errors="replace")}],
        "max_tokens": MAX_ANSWER_TOKENS,
        "stream": True,
        "stream_options": {"include_usage": True},
    }
    tokens = math.ceil(len(prompt) / BYTES_PER_TOKEN)
    set_cost(request, costs={"tokens": tokens})
    asking = asyncio.create_task(http.send(http.build_request("POST", MODEL_URL, json=body), stream=True))
    disconnect = asyncio.ensure_future(request.receive())  # no other message follows the request's body
    await asyncio.wait([asking, disconnect], return_when=asyncio.FIRST_COMPLETED)
    disconnect.cancel()
    if asking.cancel():
        raise HTTPException(499, "the caller has disconnected")
    async with AsyncExitStack() as cleanup:
        try:
            answer = asking.result()
            cleanup.push_async_callback(answer.aclose)
            answer.raise_for_status()
        except httpx.HTTPError as error:
            raise model_failed(request, error) from error
        yield count(request, answer, tokens)


@app.post("/chat")
async def chat(answer: Annotated[AsyncIterator[bytes], Depends(ask_model)]) -> StreamingResponse:
    return StreamingResponse(answer, media_type="text/event-stream")


async def count(request: Request, answer: httpx.Response, tokens: int) -> AsyncIterator[bytes]:
    """Yield the answer unchanged, and add its tokens to those of the prompt."""
    rest = b""
    async for part in answer.aiter_bytes():  # aiter_lines would also split at U+2028 in the text
        *lines, rest = (rest + part).split(b"\n")
        for line in lines:
            tokens = tokens_after(line, tokens)
        set_cost(request, costs={"tokens": tokens})  # before the caller gets them, because it may disconnect
        yield part


def tokens_after(line: bytes, tokens: int) -> int:
    """Return the total after one more line. An event counts as one token until the model reports the usage."""
    try:
        event = json.loads(line.removeprefix(b"data:"))
    except ValueError:
        return tokens  # an empty line, a comment or [DONE]
    match event:
        case {"usage": {"total_tokens": int(total)}} if total > 0:
            return total
        case _:
            return tokens + 1


if __name__ == "__main__":
    uvicorn.run(app, port=int(os.environ.get("PORT", "8000")), timeout_keep_alive=IDLE_SECONDS)
