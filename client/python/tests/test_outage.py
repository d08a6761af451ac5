"""While the relay is loading, no node answers."""

import pytest
from test_limiter import eventually

from rlserver import _denials
from rlserver._question import Question

ONE_KIND = pytest.mark.parametrize("build", ["wsgi"], indirect=True)


def peeks(relay):
    return sum(b"PEEK" in command for command in relay.sent.queue)


def test_general_denial_lasts_on_all_paths(build, relay, key):
    identity = {"client": key, "tier": "inner"}
    site = build({"identify": lambda _: identity}, address=relay.address)
    assert site.statuses(*(f"/{number}" for number in range(15))) == [200] * 3 + [429] * 12
    assert peeks(relay) == 1
    relay.loading = True
    assert site.statuses("/14", "/other") == [429, 429]
    identity["client"] = "somebody else"
    assert site.statuses("/14") == [200]


@pytest.mark.parametrize("repeat", [True, False])
def test_denial_of_one_route_closes_no_other(build, relay, repeat):
    site = build({"repeat_denials": repeat}, address=relay.address)
    assert site.statuses(*["/login"] * 3) == [200, 429, 429]
    assert peeks(relay) == repeat
    relay.loading = True
    assert site.statuses("/login", "/LOGIN/", "/other") == [429 if repeat else 200] * 2 + [200]


@ONE_KIND
def test_denial_ends_with_its_wait(build, relay, monkeypatch):
    def denied(_, decision):
        seen.append(decision)
        return site.response("", 429, {})

    seen = []
    now = 0
    monkeypatch.setattr(_denials, "monotonic", lambda: now)
    site = build({"denied": denied}, address=relay.address)
    site.statuses("/login", "/login")
    relay.loading = True
    now = 60
    site.post("/login")
    first, repeated = seen
    assert (repeated.wait_ms, repeated.reset_ms) == (first.wait_ms - 60_000, first.reset_ms - 60_000)
    assert repeated.fallback and repeated.error
    now = first.wait_ms / 1000
    assert site.statuses("/login") == [200]


@ONE_KIND
def test_allowed_answer_ends_a_denial(build, relay, who, key):
    site = build(who("inner"), address=relay.address)
    with site.limiter.reserve(key, tier="inner", cost=3) as reservation:
        assert site.statuses("/a") == [429]
        reservation.settle(0)
    assert site.statuses("/a") == [200]
    relay.loading = True
    assert site.statuses("/a", "/b") == [200, 200]


@ONE_KIND
def test_denial_of_a_concurrency_limit_is_not_kept(build, relay, key):
    site = build(address=relay.address)
    with site.limiter.reserve(key, endpoint="/work"):
        assert site.statuses("/work") == [429]
    relay.loading = True
    assert site.statuses("/work") == [200]


def test_reservation_of_a_repeated_denial_is_canceled(build, relay, who):
    site = build(who("inner", cost=4) | {"handler_cost": True}, address=relay.address)
    assert site.statuses("/a") == [429]
    relay.faults = ["drop", "drop"]
    assert site.statuses("/a") == [429]
    eventually(lambda: b"COST\r\n$1\r\n0\r\n$3\r\nEND" in relay.sent.get(timeout=30))


@ONE_KIND
def test_memory_is_bounded(build, relay, key, monkeypatch):
    monkeypatch.setattr(_denials, "MAX_CLIENTS", 2)
    clients = list("abac" + "c" * 8 + "abcc")
    identify = {"identify": lambda _: {"client": key + clients.pop(0), "tier": "inner", "cost": 4}}
    site = build(identify, address=relay.address)
    site.statuses(*["/first"] * 4, *(f"/{number}" for number in range(8)))
    relay.loading = True
    assert site.statuses("/first", "/first", "/first", "/0") == [429, 200, 200, 429]


@ONE_KIND
def test_allowed_request_is_not_hashed(build, monkeypatch):
    monkeypatch.delattr(Question, "digest")
    assert build().statuses("/a") == [200]
