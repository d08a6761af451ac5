"""An LLM gateway that limits the requests, tokens and concurrent streams of each customer."""

import asyncio
import json
import logging
import math
import os
from collections.abc import AsyncIterator

import httpx
import uvicorn
from fastapi import FastAPI, Request
from fastapi.responses import PlainTextResponse, Response
from starlette.types import Receive, Scope, Send

from rlserver import AsyncLimiter, DeniedError

MAX_PROMPT_BYTES = 64 * 1024
MAX_ANSWER_TOKENS = 1000
# A request that arrives while the server closes an idle connection gets a reset, and callers do not repeat a POST.
# So callers must close first: Go does after 90 seconds, and many load balancers after 60. uvicorn's default is 5.
IDLE_SECONDS = 120
MODEL_URL = os.environ["MODEL_URL"]
MODEL = os.environ["MODEL"]

log = logging.getLogger(__name__)
customers = {"ada-secret": "ada", "bob-secret": "bob"}  # names by API key
model = httpx.AsyncClient(timeout=60, limits=httpx.Limits(max_connections=None))
timeout = int(os.environ.get("LIMITER_TIMEOUT_MS", "1000")) / 1000
limiter = AsyncLimiter(os.environ.get("RLSERVER", "127.0.0.1:7379"), timeout=timeout)
app = FastAPI()


@app.post("/chat")
async def chat(request: Request) -> Response:
    customer = customers.get(request.headers.get("x-api-key", ""))
    if customer is None:
        return PlainTextResponse("unknown API key", 401)
    prompt = b""
    async for part in request.stream():
        prompt += part
        if len(prompt) > MAX_PROMPT_BYTES:
            return PlainTextResponse("the prompt must be at most 64 KiB", 413)
    return Answer(customer, prompt)


class Answer(Response):
    """Streams the model's answer within a reservation.

    A generator could not own the reservation, because it may never start if the caller disconnects.
    """

    def __init__(self, customer: str, prompt: bytes) -> None:
        super().__init__()
        self.prompt = prompt.decode(errors="replace")
        self.prompt_tokens = math.ceil(len(prompt) / 4)  # an estimate; a tokenizer is more exact
        self.customer = customer
        self.tokens = 0  # used so far

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        estimate = self.prompt_tokens + MAX_ANSWER_TOKENS
        try:
            async with limiter.reserve(self.customer, costs={"tokens": estimate}) as reservation:
                relay = asyncio.create_task(self.relay(send))
                disconnect = asyncio.ensure_future(receive())  # no other message follows the request's body
                try:
                    await asyncio.wait([relay, disconnect], return_when=asyncio.FIRST_COMPLETED)
                finally:
                    disconnect.cancel()
                    interrupted = relay.cancel()
                    await reservation.settle(costs={"tokens": self.tokens})
        except DeniedError as denial:
            await denial_response(denial)(scope, receive, send)
            return
        if interrupted:
            return
        # The response ends after the settlement, so that the caller's next request finds the stream free.
        if relay.result():
            await send({"type": "http.response.body"})
        else:
            await PlainTextResponse("the model failed", 502)(scope, receive, send)

    async def relay(self, send: Send) -> bool:
        """Send the answer to the caller, and report whether there was one. Raise an error if it breaks off."""
        body = {
            "model": MODEL,
            "messages": [{"role": "user", "content": self.prompt}],
            "max_tokens": MAX_ANSWER_TOKENS,
            "stream": True,
            "stream_options": {"include_usage": True},
        }
        self.tokens = self.prompt_tokens
        started = False
        try:
            async with model.stream("POST", MODEL_URL, json=body) as answer:
                answer.raise_for_status()
                started = True
                headers = [(b"content-type", b"text/event-stream")]
                await send({"type": "http.response.start", "status": 200, "headers": headers})
                async for part in self.count(answer):
                    await send({"type": "http.response.body", "body": part, "more_body": True})
        except httpx.HTTPError as error:
            if started:
                raise
            log.warning("the model failed: %r", error)
            self.tokens = 0
        return started

    async def count(self, answer: httpx.Response) -> AsyncIterator[bytes]:
        """Yield the answer unchanged, and count its tokens."""
        rest = b""
        async for part in answer.aiter_bytes():  # aiter_lines would also split at U+2028 in the text
            *lines, rest = (rest + part).split(b"\n")
            for line in lines:
                self.tokens = tokens_after(line, self.tokens)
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


def denial_response(denial: DeniedError) -> Response:
    if denial.decision.wait_ms < 0:
        return PlainTextResponse(str(denial), 413)  # waiting would not help
    return PlainTextResponse(str(denial), 429, {"Retry-After": str(math.ceil(denial.decision.wait_ms / 1000))})


if __name__ == "__main__":
    uvicorn.run(app, port=int(os.environ.get("PORT", "8000")), timeout_keep_alive=IDLE_SECONDS)
