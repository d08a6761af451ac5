"""One application behind each kind of middleware. It has one handler for all paths but /missing.

The handler gets the framework's request, and returns a status, or the parts of a stream.
"""

import types

import django
import fastapi
import flask
import httpx
from django.conf import settings
from django.core.handlers.asgi import ASGIHandler
from django.core.handlers.wsgi import WSGIHandler
from django.http import HttpResponse, StreamingHttpResponse
from django.urls import re_path
from starlette.responses import Response, StreamingResponse
from werkzeug.routing import PathConverter

from rlserver import AsyncLimiter, Limiter, asgi, wsgi
from rlserver.django import rate_limit
from rlserver.flask import RateLimit

KINDS = ["asgi", "wsgi", "flask", "django-wsgi", "django-asgi"]

settings.configure(ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"], SECRET_KEY="test")
django.setup()
current = types.SimpleNamespace(handler=None)


def django_view(request):
    result = current.handler(request)
    return HttpResponse("ok", status=result) if isinstance(result, int) else StreamingHttpResponse(result)


urlpatterns = [re_path("^(?!missing)", django_view)]


def with_django(server, handler, middlewares):
    current.handler = handler
    named = {f"middleware_{index}": middleware for index, middleware in enumerate(middlewares)}
    globals().update(named)
    settings.MIDDLEWARE = [f"{__name__}.{name}" for name in named]
    return server()


class KnownPath(PathConverter):
    regex = "(?!missing)[^/].*?"


def with_flask(handler):
    def view(path):
        result = handler(flask.request._get_current_object())
        return ("ok", result) if isinstance(result, int) else result

    app = flask.Flask(__name__)
    app.url_map.converters["path"] = KnownPath
    app.route("/<path:path>", methods=["GET", "POST"])(view)
    return app


def with_fastapi(handler):
    def view(request):
        result = handler(request)
        return Response("ok", result) if isinstance(result, int) else StreamingResponse(result)

    app = fastapi.FastAPI()
    app.add_route("/missing", fastapi.APIRouter())
    app.add_route("/{path:path}", view, methods=["GET", "POST"])
    return app


class Site:
    def __init__(self, kind, portal, connection, handler, layers):
        """layers has the options of each middleware, the outer one first."""
        self.kind = kind
        self.portal = portal
        self.limiter = limiter = (AsyncLimiter if kind == "asgi" else Limiter)(**connection)
        if kind == "asgi":
            self.app = with_fastapi(handler)
            for options in reversed(layers):
                self.app.add_middleware(asgi.RateLimitMiddleware, limiter, **options)
        elif kind == "wsgi":
            self.app = with_flask(handler)
            for options in reversed(layers):
                self.app = wsgi.RateLimitMiddleware(self.app, limiter, **options)
        elif kind == "flask":
            self.app = with_flask(handler)
            for options in layers:
                RateLimit(self.app, limiter, **options)
        else:
            server = ASGIHandler if kind == "django-asgi" else WSGIHandler
            self.app = with_django(server, handler, [rate_limit(limiter, **options) for options in layers])

    def post(self, path="/any", prefix=""):
        if self.kind.endswith("asgi"):
            transport = httpx.ASGITransport(self.app, raise_app_exceptions=False, root_path=prefix)
            return self.portal.call(httpx.AsyncClient(transport=transport).post, "http://site" + prefix + path)
        return httpx.Client(transport=httpx.WSGITransport(self.app, script_name=prefix)).post("http://site" + path)

    def statuses(self, *paths):
        return [self.post(path).status_code for path in paths]

    def response(self, body, status, headers):
        if self.kind.startswith("django"):
            return HttpResponse(body, status=status, headers=headers)
        return (Response if self.kind == "asgi" else flask.Response)(body, status, headers)

    def close(self):
        if self.kind == "asgi":
            self.portal.call(self.limiter.close)
        else:
            self.limiter.close()
