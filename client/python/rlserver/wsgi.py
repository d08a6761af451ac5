"""Middleware for any WSGI application. That of rlserver.flask and rlserver.django can also read the signed-in user."""

import sys
from collections.abc import Callable, Iterable, Sequence
from http import HTTPStatus
from wsgiref.types import StartResponse, WSGIApplication, WSGIEnvironment

from ._blocking import BlockingAdmission
from ._http import Identified
from ._limiter import Limiter
from ._options import CountIf, Options
from ._results import Decision

__all__ = ["RateLimitMiddleware"]


class RateLimitMiddleware:
    """Applies the server's policies to each request."""

    def __init__(
        self,
        app: WSGIApplication,
        limiter: Limiter,
        *,
        api_key_header: str = "",
        identify: Callable[[WSGIEnvironment], Identified] = lambda _: {},
        handler_cost: bool = False,
        exclude: Sequence[str] = (),
        count_if: CountIf | None = None,
        denied: Callable[[WSGIEnvironment, Decision], WSGIApplication] | None = None,
        repeat_denials: bool = True,
    ) -> None:
        """With handler_cost, the costs from identify are estimates, which the handler replaces with set_cost.

        The routes in exclude, such as "GET /health", are neither decided nor charged. They have no prefix.
        count_if says for each cost that it names whether a response with a status counts.
        denied returns the response to a denial. With repeat_denials, a denial lasts while no node answers.

        identify and denied get the environ. denied returns a WSGI application, such as Werkzeug's Response. It is not
        called for status 400 or 414. The prefix is SCRIPT_NAME, which ProxyFix or DispatcherMiddleware may set.
        The attribute host is the request's host, unless identify returns one or already uses all 15 names.
        """
        self.app = app
        self._identify = identify
        self._denied = denied
        self._options = Options(
            limiter,
            Limiter,
            identify,
            denied,
            api_key_header=api_key_header,
            handler_cost=handler_cost,
            count_if=count_if,
            exclude=exclude,
            repeat_denials=repeat_denials,
        )

    def __call__(self, environ: WSGIEnvironment, start_response: StartResponse) -> Iterable[bytes]:
        admission = BlockingAdmission(self._options)
        response = admission.enter(environ, environ, self._identify_with_advice)
        if not response.status:
            return admission.serve(self.app, environ, start_response)
        if response.status == 429 and self._denied:
            return admission.serve(self._denied(environ, admission.decision), environ, start_response)
        start_response(f"{response.status} {HTTPStatus(response.status).phrase}", list(response.headers))
        return [response.body]

    def _identify_with_advice(self, environ: WSGIEnvironment) -> Identified:
        try:
            return self._identify(environ)
        except (RuntimeError, AttributeError) as error:  # outside a request, the user of flask-login is None
            if "flask" in sys.modules:
                error.add_note("To read Flask's request, session, g or user in identify, use rlserver.flask.RateLimit.")
            raise
