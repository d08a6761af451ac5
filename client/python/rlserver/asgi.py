"""Middleware for FastAPI, Starlette and other ASGI applications."""

import asyncio
import inspect
from collections.abc import Awaitable, Callable, MutableMapping
from typing import Any, TypeAlias

from ._http import Admission, Identity, Request, mounted
from ._limiter import AsyncLimiter
from ._response import Headers, Response
from ._results import InvalidError

__all__ = ["RateLimitMiddleware"]

Scope: TypeAlias = MutableMapping[str, Any]
Message: TypeAlias = MutableMapping[str, Any]
Receive: TypeAlias = Callable[[], Awaitable[Message]]
Send: TypeAlias = Callable[[Message], Awaitable[None]]


class RateLimitMiddleware:
    """Applies the server's policies to each request and WebSocket handshake."""

    def __init__(
        self,
        app: Callable[[Scope, Receive, Send], Awaitable[None]],
        limiter: AsyncLimiter,
        *,
        api_key_header: str = "",
        identify: Callable[[Scope], Identity | Awaitable[Identity | None] | None] = lambda _: {},
    ) -> None:
        if not isinstance(limiter, AsyncLimiter):
            raise InvalidError(f"limiter must be an AsyncLimiter, got {type(limiter).__name__}")
        self.app = app
        self._server = limiter._server
        self._api_key_header = api_key_header.lower().encode()
        self._identify = identify

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] not in ("http", "websocket"):
            await self.app(scope, receive, send)
            return
        identity = self._identify(scope)
        admission = Admission(self._server)
        response = await admission.decide(
            self._describe(scope), await identity if inspect.isawaitable(identity) else identity
        )

        async def send_with_headers(message: Message) -> None:
            if message["type"] == "http.response.start":
                theirs = [
                    (name.decode("latin-1"), value.decode("latin-1")) for name, value in message.get("headers", ())
                ]
                message = {**message, "headers": encode(response.merge(message["status"], theirs))}
            elif message["type"] == "http.response.body" and not message.get("more_body"):
                await admission.end()  # before the visitor can send the next request
            await send(message)

        try:
            if response.status:
                await refuse(scope, send, response)
            else:
                await asyncio.sleep(admission.delay_seconds)
                await self.app(scope, receive, send_with_headers)
        finally:
            await admission.end()

    def _describe(self, scope: Scope) -> Request:
        path = scope["path"].encode(errors="replace")
        aliases = []
        # FastAPI puts its own root_path into the scope, but only after a middleware that is wrapped around it.
        for root in (scope.get("root_path"), getattr(self.app, "root_path", None)):
            prefix = root.encode(errors="replace").rstrip(b"/") if isinstance(root, str) else b""
            below = (path + b"/").startswith(prefix + b"/")
            aliases += mounted(prefix, path[len(prefix) :] if below else path)
        return Request(
            method=scope.get("method", "GET"),
            path=path,
            aliases=aliases,
            host=next((value for name, value in scope["headers"] if name == b"host"), b""),
            address=scope["client"][0] if scope.get("client") else "",
            api_keys=[value for name, value in scope["headers"] if name == self._api_key_header],
        )


async def refuse(scope: Scope, send: Send, response: Response) -> None:
    kind = "http.response" if scope["type"] == "http" else "websocket.http.response"
    if scope["type"] == "http" or kind in (scope.get("extensions") or ()):
        await send({"type": f"{kind}.start", "status": response.status, "headers": encode(response.headers)})
        await send({"type": f"{kind}.body", "body": response.body})
    else:
        await send({"type": "websocket.close"})  # the visitor gets status 403


def encode(headers: Headers) -> list[tuple[bytes, bytes]]:
    return [(name.encode("latin-1"), value.encode("latin-1")) for name, value in headers]
