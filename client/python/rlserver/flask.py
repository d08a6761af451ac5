"""Middleware that runs inside Flask's request context."""

from collections.abc import Awaitable, Callable, Iterable
from typing import Unpack
from wsgiref.types import StartResponse, WSGIEnvironment

from flask import Flask, Request, request
from flask.typing import ResponseReturnValue

from ._blocking import BlockingAdmission
from ._http import Identified
from ._limiter import Limiter
from ._options import AdapterOptions, Options
from ._results import Decision

__all__ = ["RateLimit"]


class RateLimit:
    """Applies the server's policies to each request, with the options of rlserver.wsgi.RateLimitMiddleware.

    It decides after the before_request functions that app has so far. So identify sees what they have put into g,
    and a request that one of them answers is not decided.
    """

    def __init__(
        self,
        app: Flask,
        limiter: Limiter,
        *,
        identify: Callable[[Request], Identified] = lambda _: None,
        denied: Callable[[Request, Decision], ResponseReturnValue | Awaitable[ResponseReturnValue]] | None = None,
        **options: Unpack[AdapterOptions],
    ) -> None:
        self._options = Options(limiter, Limiter, identify, denied, **options)
        self._identify = identify
        self._denied = denied
        self._variable = f"rlserver.flask.{id(self)}"  # in the environ: this middleware's admission
        self._app = app
        self._wsgi_app = app.wsgi_app
        app.before_request(self._decide)
        app.wsgi_app = self._serve  # type: ignore[method-assign]  # no hook of Flask sees the end of every response

    def _serve(self, environ: WSGIEnvironment, start_response: StartResponse) -> Iterable[bytes]:
        admission = environ[self._variable] = BlockingAdmission(self._options)
        return admission.serve(self._wsgi_app, environ, start_response)

    def _decide(self) -> ResponseReturnValue | None:
        admission: BlockingAdmission | None = request.environ.pop(self._variable, None)
        if not admission:  # the application has made this request itself, as with test_request_context
            return None
        response = admission.enter(request, request.environ, self._identify)
        if response.status == 429 and self._denied:
            own = self._app.ensure_sync(self._denied)(request, admission.decision)
            return self._app.make_response(own)  # None must not let it pass
        return (response.body, response.status, response.headers) if response.status else None
