"""What tests/packages/middleware_test.go cannot see from outside."""

import json
import os
from pathlib import Path

import pytest
from starlette.responses import Response
from starlette.testclient import TestClient, WebSocketDenialResponse

from rlserver import AsyncLimiter, InvalidError, Limiter, asgi, set_cost, wsgi
from rlserver._commands import read_decision
from rlserver._response import in_words, respond


@pytest.mark.parametrize("case", json.loads(Path(os.environ["CASES"]).read_bytes()), ids=lambda case: case["name"])
def test_response_is_that_of_the_go_middleware(case):
    response = respond(read_decision(case["reply"]), case["asked_ms"], case["arrived_ms"])
    headers = {name: value for name, value in response.headers if not name.startswith(("content-", "cache-"))}
    assert headers == case["headers"]
    assert json.loads(response.body or "null") == case.get("body")
    assert response.status == (429 if "body" in case else 0)


def test_long_wait_is_in_words():
    waits = {119: "119 s", 120: "2 minutes", 7199: "119 minutes", 172_799: "47 hours", 2_670_849: "30 days"}
    assert {wait: in_words(wait) for wait in waits} == waits


def test_websocket_handshake_is_limited(settings):
    app = asgi.RateLimitMiddleware(None, AsyncLimiter(**settings), identify=lambda _: {"tier": "llm", "cost": 101})
    with pytest.raises(WebSocketDenialResponse) as denial, TestClient(app).websocket_connect("/"):
        pass
    assert denial.value.status_code == 429


def test_final_line_feed_is_refused(settings):
    client = TestClient(asgi.RateLimitMiddleware(Response(), AsyncLimiter(**settings)))
    assert [client.get(path).status_code for path in ["/login", "/login%0A"]] == [200, 400]


@pytest.mark.parametrize("identity", [None, dict.fromkeys(["client", "tier", "attrs", "cost"]), {"attrs": {"a": None}}])
def test_none_is_absent(settings, identity):
    app = asgi.RateLimitMiddleware(Response(), AsyncLimiter(**settings), identify=lambda _: identity)
    assert TestClient(app).get("/").status_code == 200


@pytest.mark.parametrize(
    ("attrs", "want"), [({"host": "shop.example"}, "1"), (dict.fromkeys("abcdefghijklmno", "x"), None)]
)
def test_own_attributes_take_the_place_of_host(settings, key, attrs, want):
    identity = {"client": key, "attrs": attrs}
    app = asgi.RateLimitMiddleware(Response(), AsyncLimiter(**settings), identify=lambda _: identity)
    assert TestClient(app, client=("192.0.2.1", 1)).get("/shop").headers.get("x-ratelimit-limit") == want


@pytest.mark.parametrize("path", ["/", "/a/..;/b", "/" * 9000])
def test_refused_head_has_no_body(settings, path):
    app = wsgi.RateLimitMiddleware(None, Limiter(**settings), identify=lambda _: {"tier": "llm", "cost": 101})
    started = []
    get, head = (
        b"".join(app({"REQUEST_METHOD": method, "PATH_INFO": path}, lambda *start: started.append(start[1])))
        for method in ["GET", "HEAD"]
    )
    assert head == b""
    assert ("content-length", str(len(get))) in started[1]


def test_wsgi_body_holds_its_unit_until_it_is_closed(settings, key):
    limiter = Limiter(**settings)
    body = (part for part in [b"never read"])
    app = wsgi.RateLimitMiddleware(lambda *_: body, limiter, identify=lambda _: {"client": key, "tier": "llm"})
    held = app({"REQUEST_METHOD": "GET"}, None)
    assert limiter.usage(key, tier="llm")[0].used == 1
    held.close()
    assert limiter.usage(key, tier="llm")[0].used == 0
    assert list(body) == []
    assert list(app({"REQUEST_METHOD": "GET"}, None)) == []  # read, but not closed
    assert limiter.usage(key, tier="llm")[0].used == 0


def serve(app, path="/", **more):
    environ = {"REQUEST_METHOD": "GET", "PATH_INFO": path, **more}
    list(app(environ, lambda *_: None))
    return environ


def test_handler_reports_to_each_middleware(settings, key):
    def handler(environ, _):
        assert set_cost(environ, 9)
        assert set_cost(environ, 3)
        for wrong in [{"cost": -1}, {"cost": 1.5}, {"costs": {"tokens": 1}}]:
            with pytest.raises(InvalidError):
                set_cost(environ, **wrong)
        return []

    def metered(app, tier):
        identity = {"client": key, "tier": tier, "cost": 2}
        return wsgi.RateLimitMiddleware(app, limiter, identify=lambda _: identity, handler_cost=True)

    limiter = Limiter(**settings)
    app = metered(metered(handler, "inner"), "gold")
    assert not set_cost(serve(app), 1)  # too late
    serve(app)  # the inner one denies it, so the outer one returns its estimate
    assert [limiter.usage(key, tier=tier)[0].used for tier in ["gold", "inner"]] == [3, 3]
    assert not set_cost({}, 1)


def test_prefix_cannot_leave_out_another_route(settings, key):
    limiter = Limiter(**settings)
    options = {"identify": lambda _: {"client": key, "tier": "gold"}, "exclude": ["/internal/state"]}
    app = wsgi.RateLimitMiddleware(lambda *_: [], limiter, **options)
    rooted = TestClient(
        asgi.RateLimitMiddleware(Response(), AsyncLimiter(**settings), **options), root_path="/internal"
    )
    for route, used in [("/internal/state", 0), ("/state", 2)]:
        serve(app, route, SCRIPT_NAME="/internal")
        rooted.get("/internal" + route)
        assert limiter.usage(key, tier="gold")[0].used == used


@pytest.mark.parametrize(
    "options",
    [{"exclude": routes} for routes in ["/", [""], ["health"], ["get /a"], ["/a*"], ["/**/a"], ["/a/{id}"], [None]]]
    + [{"handler_cost": "no"}, {"repeat_denials": 1}, {"denied": "no"}, {"identify": "bob"}]
    + [{"count_if": wrong} for wrong in [bool, [], {"a": True}, dict.fromkeys("abcdefghijklmnop", bool)]]
    + [{"count_if": {name: bool}} for name in ["", "a b", "a" * 65, "address", 7]],
)
def test_wrong_option(options):
    with pytest.raises(InvalidError, match=next(iter(options))):
        wsgi.RateLimitMiddleware(None, Limiter(), **options)
