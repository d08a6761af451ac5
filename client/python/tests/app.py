"""The application of tests/packages/middleware_test.go, for FastAPI and for Flask."""

import os
from urllib.request import urlopen

import fastapi
import flask
from starlette.datastructures import Headers
from starlette.responses import PlainTextResponse
from werkzeug.middleware.dispatcher import DispatcherMiddleware
from werkzeug.middleware.proxy_fix import ProxyFix

from rlserver import AsyncLimiter, Limiter, asgi, wsgi

OPTIONS = {"address": os.environ["RLSERVER"], "password": "app-password", "timeout": 10, "fail_open": False}


def identify(headers):
    return {
        "client": headers.get("user"),
        "tier": headers.get("tier"),
        "attrs": {"team": headers.get("team"), "org": headers.get("org")},
        "cost": int(headers.get("cost", 1)),
    }


def inner(_):
    return {"tier": "inner"}


def work(path: str):
    if path == "work":
        urlopen(os.environ["UPSTREAM"]).close()
    return "ok"


def with_fastapi():
    async def identify_scope(scope):
        return identify(Headers(scope=scope))

    limiter = AsyncLimiter(**OPTIONS)
    app = fastapi.FastAPI()
    app.add_route("/twice", asgi.RateLimitMiddleware(PlainTextResponse("ok"), limiter, identify=inner))
    app.api_route("/{path:path}", methods=["GET", "POST"], response_class=PlainTextResponse)(work)
    app.add_middleware(asgi.RateLimitMiddleware, limiter, api_key_header="Authorization", identify=identify_scope)
    return app


def with_flask():
    def identify_environ(environ):
        return identify(flask.Request(environ).headers)

    limiter = Limiter(**OPTIONS)
    app = flask.Flask(__name__)
    app.route("/<path:path>", methods=["GET", "POST"])(work)
    twice = wsgi.RateLimitMiddleware(flask.Response("ok"), limiter, identify=inner)
    both = DispatcherMiddleware(app.wsgi_app, {"/twice": twice})
    limited = wsgi.RateLimitMiddleware(both, limiter, api_key_header="Authorization", identify=identify_environ)
    app.wsgi_app = ProxyFix(limited)
    return app
