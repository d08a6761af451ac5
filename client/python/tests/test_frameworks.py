"""What only one framework or interface has."""

import asyncio
import datetime
import gc
import threading
from contextlib import suppress

import fastapi
import flask
import flask_login
import pytest
from django.core.handlers.asgi import ASGIHandler
from django.core.handlers.wsgi import WSGIHandler
from django.http import HttpResponse
from django.template.backends.django import DjangoTemplates
from django.template.response import SimpleTemplateResponse
from django.utils.asyncio import async_unsafe
from sites import with_django
from starlette.responses import Response
from starlette.testclient import TestClient, WebSocketDenialResponse
from starlette.websockets import WebSocket
from test_limiter import eventually
from test_middleware import BILLED
from werkzeug.test import Client

from rlserver import AsyncLimiter, Limiter, asgi, set_cost, wsgi
from rlserver.django import rate_limit
from rlserver.flask import RateLimit

SCOPE = {"type": "http", "method": "POST", "path": "/a", "headers": []}


@pytest.fixture
def billed(who):
    return who("llm", costs={"tokens": 40}) | BILLED


@pytest.fixture
def never_billed(billed):
    return billed | {"count_if": {"tokens": lambda _: False}}


def test_fastapi_bills_none_of_its_own_answers(settings, billed, spent):
    app = fastapi.FastAPI()
    app.post("/chat")(lambda prompt: prompt)
    app.add_middleware(asgi.RateLimitMiddleware, AsyncLimiter(**settings), **billed)
    with TestClient(app, follow_redirects=False) as client:
        assert [client.post(path).status_code for path in ["/none", "/chat", "/chat/"]] == [404, 422, 307]
    assert spent("llm")["tokens"] == 0


@pytest.mark.parametrize("noticed_by", ["receive", "send", "cancel"])
def test_visitor_who_disconnects_counts(settings, never_billed, spent, noticed_by):
    async def receive():
        return {"type": "http.disconnect"}

    async def send(_):
        if noticed_by == "send":
            raise BrokenPipeError

    async def app(scope, receive, send):
        if noticed_by == "receive":
            await receive()
        assert spent("llm")["streams"] == 1
        set_cost(scope, costs={"tokens": 90})
        if noticed_by == "cancel":
            asyncio.current_task().cancel()
            await asyncio.Future()
        await Response()(scope, receive, send)

    with suppress(BrokenPipeError, asyncio.CancelledError):
        asyncio.run(asgi.RateLimitMiddleware(app, AsyncLimiter(**settings), **never_billed)(dict(SCOPE), receive, send))
    assert spent("llm") == {"tokens": 90, "streams": 0}


@pytest.mark.parametrize(("accept", "tokens"), [(True, 40), (False, 0)])
def test_websocket_counts_and_frees_its_unit(settings, never_billed, spent, accept, tokens):
    async def app(*connection):
        socket = WebSocket(*connection)
        if not accept:
            return await socket.close()
        await socket.accept()
        assert spent("llm")["streams"] == 1
        await socket.receive()

    incoming = asyncio.Queue()
    incoming.put_nowait({"type": "websocket.connect"})
    incoming.put_nowait({"type": "websocket.disconnect"})
    limited = asgi.RateLimitMiddleware(app, AsyncLimiter(**settings), **never_billed)
    asyncio.run(limited(SCOPE | {"type": "websocket"}, incoming.get, asyncio.Queue().put))
    assert spent("llm") == {"tokens": tokens, "streams": 0}


def test_async_hook_denies_a_websocket(settings, who):
    async def denied(_, decision):
        return Response(decision.policy, 429)

    app = asgi.RateLimitMiddleware(None, AsyncLimiter(**settings), **who("inner", cost=4), denied=denied)
    with pytest.raises(WebSocketDenialResponse) as denial, TestClient(app).websocket_connect("/"):
        pass
    assert (denial.value.text, denial.value.headers["x-ratelimit-limit"]) == ("inner", "3")


@pytest.mark.parametrize(
    ("route", "faults", "total", "warning"),
    [
        ("/long", [], 1, ""),
        ("/short", [], 2, "policy short for the whole path"),
        ("/other", [None, "lose"], 2, "unknown"),
    ],
)
def test_deeper_mount(settings, who, spent, caplog, relay, route, faults, total, warning):
    relay.faults = list(faults)
    limiter = AsyncLimiter(**settings | {"address": relay.address})
    app = fastapi.FastAPI()
    app.mount("/api/v1", asgi.RateLimitMiddleware(Response(), limiter, **who("mounted")))
    app.add_middleware(asgi.RateLimitMiddleware, limiter, **who("mounted"))
    with TestClient(app, client=("192.0.2.1", 1)) as client:
        assert client.post("/api/v1" + route).status_code == 200
        assert spent("mounted")["total"] == total
    assert warning in caplog.text


@pytest.mark.parametrize(("identity", "credits"), [({}, 51), ({"cost": 3}, 3), ({"costs": {"price": 7}}, 7)])
def test_price_below_a_deeper_mount(settings, who, spent, caplog, identity, credits):
    limiter = AsyncLimiter(**settings)
    app = fastapi.FastAPI()
    app.mount("/api", asgi.RateLimitMiddleware(Response(), limiter, **who("py", **identity)))
    app.add_middleware(asgi.RateLimitMiddleware, limiter, **who("py", **identity))
    with TestClient(app, client=("192.0.2.1", 1)) as client:
        assert client.post("/api/reports").status_code == 200
        assert spent()["credits"] == credits
    assert ("write the price 50 for the whole path" in caplog.text) == (not identity)


@pytest.mark.parametrize(("parts", "upgrade", "tokens"), [([], "", 0), ([b"a"], "", 40), ([], "websocket", 40)])
def test_wsgi_body_that_fails(settings, billed, spent, parts, upgrade, tokens):
    def app(_, start_response):
        start_response("200 OK", [])
        yield from parts
        raise EOFError

    with pytest.raises(EOFError):
        Client(wsgi.RateLimitMiddleware(app, Limiter(**settings), **billed)).get(
            headers={"Upgrade": upgrade}, buffered=True
        )
    assert spent("llm") == {"tokens": tokens, "streams": 0}


@pytest.mark.parametrize(
    "identify", [lambda _: flask.session["_user_id"], lambda _: flask.g.name, lambda _: flask_login.current_user.id]
)
def test_flask_user(settings, key, identify):
    class User(flask_login.UserMixin):
        def __init__(self, name):
            self.id = name

    def post_as(name):
        client = app.test_client()
        with client.session_transaction() as session:
            session["_user_id"] = key + name
        return client.post("/login").status_code

    app = flask.Flask(__name__)
    app.secret_key = "test"
    flask_login.LoginManager(app).user_loader(User)
    app.before_request(lambda: setattr(flask.g, "name", flask.session["_user_id"]))
    app.post("/login")(lambda: "ok")
    RateLimit(app, Limiter(**settings), identify=identify)
    assert [post_as(name) for name in "aab"] == [200, 429, 200]
    with pytest.raises(Exception, match=r"use rlserver\.flask\.RateLimit"):
        Client(wsgi.RateLimitMiddleware(app, Limiter(**settings), identify=identify)).get()


def test_django_may_use_the_database_and_decodes_paths(settings, key):
    limit = rate_limit(Limiter(**settings), identify=async_unsafe(lambda _: key))
    assert TestClient(with_django(ASGIHandler, lambda _: 200, [limit])).get("/café").status_code == 200
    assert Client(with_django(WSGIHandler, lambda _: 200, [limit])).get("/café").status_code == 429


def template_response(_, decision):
    engine = DjangoTemplates({"NAME": "own", "DIRS": [], "APP_DIRS": False, "OPTIONS": {}})
    return SimpleTemplateResponse(engine.from_string("{{ policy }}"), {"policy": decision.policy}, status=429)


def replaced_when_rendered(request, decision):
    response = template_response(request, decision)
    response.status_code = 200
    response.add_post_render_callback(lambda rendered: HttpResponse(rendered.content, status=429))
    return response


def rendered_asynchronously(_, decision):
    async def render():
        return HttpResponse(decision.policy, status=429)

    response = HttpResponse()
    response.render = render
    return response


async def async_template_response(request, decision):
    return template_response(request, decision)


@pytest.mark.parametrize("build", ["django-wsgi", "django-asgi"], indirect=True)
@pytest.mark.parametrize(
    "denied", [template_response, replaced_when_rendered, rendered_asynchronously, async_template_response]
)
def test_django_denial_is_rendered(build, who, denied):
    response = build(who("inner", cost=4) | {"denied": denied}).post()
    assert (response.status_code, response.text, response.headers["x-ratelimit-limit"]) == (429, "inner", "3")


@pytest.mark.parametrize("build", ["flask"], indirect=True)
def test_flask_denial_may_be_asynchronous(build, who):
    async def denied(request, decision):
        return {decision.policy: request.path}, 429

    response = build(who("inner", cost=4) | {"denied": denied}).post()
    assert (response.status_code, response.json()) == (429, {"inner": "/any"})


@pytest.mark.parametrize("build", ["asgi"], indirect=True)
def test_fastapi_denial_may_be_data(build, who):
    response = build(who("inner", cost=4) | {"denied": lambda *_: {"until": datetime.date(2030, 1, 2)}}).post()
    assert (response.status_code, response.json()) == (429, {"until": "2030-01-02"})
    assert (response.headers["content-type"], response.headers["x-ratelimit-limit"]) == ("application/json", "3")


async def leave_django(app, begun):
    """Send a request, and disconnect when the event begun is set."""

    async def messages():
        yield {"type": "http.request"}
        await asyncio.to_thread(begun.wait)
        yield {"type": "http.disconnect"}

    await app(dict(SCOPE), messages().__anext__, asyncio.Queue().put)


def test_django_view_reports_after_a_disconnect(settings, never_billed, spent):
    begun = threading.Event()
    tasks = []

    class Server(ASGIHandler):
        async def _get_response_async(self, request):
            tasks.append(asyncio.current_task())
            return await super()._get_response_async(request)

    def view(request):
        begun.set()
        eventually(tasks[0].cancelling)
        assert spent("llm")["streams"] == 1
        set_cost(request, costs={"tokens": 90})
        return 200

    asyncio.run(leave_django(with_django(Server, view, [rate_limit(Limiter(**settings), **never_billed)]), begun))
    assert spent("llm") == {"tokens": 90, "streams": 0}


def test_django_stream_ends_with_a_disconnect(settings, billed, spent):
    begun = threading.Event()

    async def view(request):
        yield "a"
        set_cost(request, costs={"tokens": 90})
        begun.set()
        await asyncio.Future()

    asyncio.run(leave_django(with_django(ASGIHandler, view, [rate_limit(Limiter(**settings), **billed)]), begun))
    assert spent("llm") == {"tokens": 90, "streams": 0}


def test_django_stream_that_is_dropped(settings, billed, spent):
    def drop(get_response):
        return lambda request: HttpResponse(status=get_response(request).status_code)

    Client(with_django(WSGIHandler, lambda _: ["a"], [drop, rate_limit(Limiter(**settings), **billed)])).get()
    gc.collect()
    eventually(lambda: spent("llm") == {"tokens": 40, "streams": 0})
