"""Middleware for Flask, Django and other WSGI applications."""

import os
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from http import HTTPStatus
from typing import Any
from wsgiref.types import StartResponse, WSGIApplication, WSGIEnvironment

from ._commands import flag
from ._http import Admission, Identity, Request, mounted
from ._limiter import Limiter
from ._response import Headers
from ._results import InvalidError
from ._routes import Routes
from ._transport import run

__all__ = ["RateLimitMiddleware"]


class RateLimitMiddleware:
    """Applies the server's policies to each request."""

    def __init__(
        self,
        app: WSGIApplication,
        limiter: Limiter,
        *,
        api_key_header: str = "",
        identify: Callable[[WSGIEnvironment], Identity | None] = lambda _: {},
        handler_cost: bool = False,
        exclude: Sequence[str] = (),
    ) -> None:
        """With handler_cost, the costs from identify are estimates, which the handler replaces with set_cost.

        The routes in exclude, such as "GET /health", are neither decided nor charged. They have no prefix.
        """
        if not isinstance(limiter, Limiter):
            raise InvalidError(f"limiter must be a Limiter, got {type(limiter).__name__}")
        self.app = app
        self._server = limiter._server
        self._api_key_variable = "HTTP_" + api_key_header.upper().replace("-", "_")
        self._identify = identify
        self._handler_cost = flag("handler_cost", handler_cost)
        self._excluded = Routes(exclude)

    def __call__(self, environ: WSGIEnvironment, start_response: StartResponse) -> Iterable[bytes]:
        # A header can choose SCRIPT_NAME, so that is no part of the route.
        if self._excluded.match(environ["REQUEST_METHOD"], environ.get("PATH_INFO", "")):
            return self.app(environ, start_response)
        admission = Admission(self._server, self._handler_cost, environ)
        response = run(admission.decide(self._describe(environ), self._identify(environ)))

        def start_with_headers(status: str, headers: Headers, exc_info: Any = None) -> Callable[[bytes], object]:
            return start_response(status, response.merge(int(status[:3]), headers), exc_info)

        with ExitStack() as cleanup:
            cleanup.callback(lambda: run(admission.end()))
            if response.status:
                start_response(f"{response.status} {HTTPStatus(response.status).phrase}", list(response.headers))
                return [response.body]
            if admission.delay_seconds:
                time.sleep(admission.delay_seconds)
            body = self.app(environ, start_with_headers)
            if not admission.hold:
                return body  # unwrapped, so that the server can still use sendfile
            if hasattr(body, "close"):
                cleanup.callback(body.close)
            return HeldBody(body, cleanup.pop_all().close)

    def _describe(self, environ: WSGIEnvironment) -> Request:
        def read(name: str) -> bytes:
            return str(environ.get(name) or "").encode("latin-1")

        prefix, route = read("SCRIPT_NAME"), read("PATH_INFO")
        configured = os.fsencode(os.environ.get("SCRIPT_NAME", ""))  # gunicorn lets a header replace it
        return Request(
            method=environ["REQUEST_METHOD"],
            path=prefix + route,
            aliases=mounted(prefix, route) + mounted(configured, route),
            host=read("HTTP_HOST") or read("SERVER_NAME"),
            address=environ.get("REMOTE_ADDR", ""),
            api_keys=[read(self._api_key_variable)],  # the server has joined repeated headers
        )


@dataclass
class HeldBody:
    """A body whose request is in flight until it is read or closed."""

    body: Iterable[bytes]
    close: Callable[[], None]

    def __iter__(self) -> Iterator[bytes]:
        try:
            yield from self.body
        finally:
            self.close()  # after a disconnect, some servers do not call it
