"""The application of tests/packages/settle_test.go, for FastAPI and for Flask."""

import os
from urllib.request import urlopen

import fastapi
import flask
import httpx
from app import OPTIONS
from starlette.datastructures import Headers
from starlette.responses import StreamingResponse

from rlserver import AsyncLimiter, Limiter, asgi, set_cost, wsgi

METERED = {"handler_cost": True, "exclude": ["GET /health", "/jobs/*/state", "/static/**"]}


def identify(headers):
    return {"client": headers["user"], "tier": "llm", "costs": {"tokens": 40}}


def report(request, tokens):
    if tokens is not None:
        set_cost(request, costs={"tokens": int(tokens)})


def work(request, headers):
    report(request, headers.get("tokens"))
    if "fail" in headers:
        raise RuntimeError("the handler failed")
    return "ok"


def with_fastapi():
    app = fastapi.FastAPI()
    limiter = AsyncLimiter(**OPTIONS)
    app.add_middleware(asgi.RateLimitMiddleware, limiter, identify=lambda s: identify(Headers(scope=s)), **METERED)

    @app.get("/stream")
    async def stream(request: fastapi.Request):
        async def lines():
            async with httpx.AsyncClient(timeout=None) as model, model.stream("GET", os.environ["UPSTREAM"]) as answer:
                async for line in answer.aiter_lines():
                    report(request, line)
                    yield line + "\n"

        return StreamingResponse(lines())

    @app.api_route("/{path:path}", methods=["GET", "POST"])
    def other(request: fastapi.Request):
        return work(request, request.headers)

    return app


def with_flask():
    app = flask.Flask(__name__, static_folder=None)
    limiter = Limiter(**OPTIONS)
    app.wsgi_app = wsgi.RateLimitMiddleware(
        app.wsgi_app, limiter, identify=lambda environ: identify(flask.Request(environ).headers), **METERED
    )

    @app.get("/stream")
    def stream():
        def lines(environ):
            with urlopen(os.environ["UPSTREAM"]) as answer:
                for line in answer:
                    report(environ, line)
                    yield line

        return lines(flask.request.environ)

    @app.route("/<path:path>", methods=["GET", "POST"])
    def other(path):
        return work(flask.request.environ, flask.request.headers)

    return app
