"""Middleware for FastAPI, Starlette and other ASGI applications."""

import asyncio
import inspect
from collections.abc import Awaitable, Callable, MutableMapping, Sequence
from typing import Any, TypeAlias

from ._commands import flag
from ._http import Admission, Identity, Request, mounted
from ._limiter import AsyncLimiter
from ._response import Headers, Response
from ._results import InvalidError
from ._routes import Routes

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
        handler_cost: bool = False,
        exclude: Sequence[str] = (),
    ) -> None:
        """With handler_cost, the costs from identify are estimates, which the handler replaces with set_cost.

        The routes in exclude, such as "GET /health", are neither decided nor charged. They have no prefix.
        """
        if not isinstance(limiter, AsyncLimiter):
            raise InvalidError(f"limiter must be an AsyncLimiter, got {type(limiter).__name__}")
        self.app = app
        self._server = limiter._server
        self._api_key_header = api_key_header.lower().encode()
        self._identify = identify
        self._handler_cost = flag("handler_cost", handler_cost)
        self._excluded = Routes(exclude)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] not in ("http", "websocket") or self._leaves_out(scope):
            await self.app(scope, receive, send)
            return
        identity = self._identify(scope)
        admission = Admission(self._server, self._handler_cost, scope)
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

    def _roots(self, scope: Scope) -> list[str]:
        """List the prefixes of the application. Its router takes the last one."""
        # FastAPI puts its own root_path into the scope, but only after a middleware that is wrapped around it.
        roots = (scope.get("root_path"), getattr(self.app, "root_path", None))
        return [root for root in roots if root and isinstance(root, str)] or [""]

    def _leaves_out(self, scope: Scope) -> bool:
        route = below(self._roots(scope)[-1], scope["path"])
        return scope["type"] == "http" and self._excluded.match(scope["method"], route)

    def _describe(self, scope: Scope) -> Request:
        path = scope["path"].encode(errors="replace")
        aliases = []
        for root in self._roots(scope):
            route = below(root.rstrip("/"), scope["path"])
            aliases += mounted(root.encode(errors="replace"), route.encode(errors="replace"))
        return Request(
            method=scope.get("method", "GET"),
            path=path,
            aliases=aliases,
            host=next((value for name, value in scope["headers"] if name == b"host"), b""),
            address=scope["client"][0] if scope.get("client") else "",
            api_keys=[value for name, value in scope["headers"] if name == self._api_key_header],
        )


def below(prefix: str, path: str) -> str:
    """Return path without prefix, if it begins with these segments."""
    return path.removeprefix(prefix) if (path + "/").startswith(prefix + "/") else path


async def refuse(scope: Scope, send: Send, response: Response) -> None:
    kind = "http.response" if scope["type"] == "http" else "websocket.http.response"
    if scope["type"] == "http" or kind in (scope.get("extensions") or ()):
        await send({"type": f"{kind}.start", "status": response.status, "headers": encode(response.headers)})
        await send({"type": f"{kind}.body", "body": response.body})
    else:
        await send({"type": "websocket.close"})  # the visitor gets status 403


def encode(headers: Headers) -> list[tuple[bytes, bytes]]:
    return [(name.encode("latin-1"), value.encode("latin-1")) for name, value in headers]
