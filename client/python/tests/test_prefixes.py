"""An application below /api/v1 has the routes /short, /middle and /long. Their policies have more and more of that."""

import fastapi
import flask
import pytest
from starlette.testclient import TestClient
from werkzeug.middleware.dispatcher import DispatcherMiddleware
from werkzeug.middleware.proxy_fix import ProxyFix
from werkzeug.test import Client

from rlserver import AsyncLimiter, Limiter, asgi, wsgi

ROUTES = ["/short", "/middle", "/long"]


@pytest.fixture
def identify(key):
    return lambda _: {"client": key, "tier": "mounted"}


@pytest.fixture
def check(settings, key):
    def check(first, second):
        """Both functions request a route, each in its own spelling."""
        for route in ROUTES:
            assert [first(route).status_code, second(route).status_code] == [200, 429], route
        assert [usage.used for usage in Limiter(**settings).usage(key, tier="mounted")] == [len(ROUTES)]

    return check


def posts(client, prefix="", **options):
    return lambda route: client.post(prefix + route, **options)


@pytest.fixture
def api(settings, identify):
    def api(wrapped=False, **options):
        app = fastapi.FastAPI(**options)
        app.post("/{route}")(lambda: "ok")
        if wrapped:
            return asgi.RateLimitMiddleware(app, AsyncLimiter(**settings), identify=identify)
        app.add_middleware(asgi.RateLimitMiddleware, AsyncLimiter(**settings), identify=identify)
        return app

    return api


def test_root_path_of_the_server(api, check):
    post = posts(TestClient(api(), root_path="/api/v1"), "/api/v1")
    check(post, post)


@pytest.mark.parametrize("wrapped", [False, True])
def test_root_path_of_fastapi(api, check, wrapped):
    client = TestClient(api(wrapped, root_path="/api/v1"))
    check(posts(client), posts(client, "/api/v1"))


def test_mount_below_a_root_path(api, check):
    outer = fastapi.FastAPI()
    outer.mount("/v1", api())
    post = posts(TestClient(outer, root_path="/api"), "/api/v1")
    check(post, post)


@pytest.fixture
def site(settings, identify):
    app = flask.Flask(__name__)
    app.post("/<route>")(lambda route: route)
    return wsgi.RateLimitMiddleware(app, Limiter(**settings), identify=identify)


def test_dispatcher_behind_proxy_fix(site, check):
    client = Client(ProxyFix(DispatcherMiddleware(None, {"/v1": site}), x_prefix=1))
    post = posts(client, "/v1", headers={"X-Forwarded-Prefix": "/api"})
    check(post, post)


@pytest.mark.parametrize("claimed", ["", "/x", "/static", "/x" * 100])
def test_script_name_of_a_visitor(site, check, monkeypatch, claimed):
    monkeypatch.setenv("SCRIPT_NAME", "/api/v1")  # gunicorn reads this variable, and then the header
    first, second = (posts(Client(site), environ_overrides={"SCRIPT_NAME": name}) for name in ["/api/v1", claimed])
    check(first, second)


def test_script_name_that_ends_within_a_segment(site):
    environ = {"SCRIPT_NAME": "/x", "PATH_INFO": "short"}
    assert [Client(site).post(environ_overrides=environ).status_code for _ in range(2)] == [200, 429]
