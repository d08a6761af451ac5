"""What all kinds of middleware do alike."""

import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
import redis

from rlserver import InvalidError, Limiter, decision_of, set_cost, wsgi

FAILURES = {"count_if": {"failures": lambda status: status >= 400}}
BILLED = {"handler_cost": True, "count_if": {"tokens": lambda status: status < 300}}


def test_only_failed_logins_count(build, spent):
    answers = [200] * 6 + [401] * 5
    site = build(FAILURES, handler=lambda _: answers.pop(0))
    assert site.statuses(*["/guess"] * 12) == [200] * 6 + [401] * 5 + [429]
    assert spent() == {"logins": 5, "requests": 11, "credits": 11}


def test_parallel_guesses(build):
    decided = threading.Semaphore(0)
    answer = threading.Event()

    def handler(_):
        decided.release()
        answer.wait()
        return 401

    site = build(FAILURES, handler=handler)
    with ThreadPoolExecutor(100) as pool:
        guesses = [pool.submit(site.post, "/guess") for _ in range(100)]
        for guess in guesses:
            guess.add_done_callback(lambda _: decided.release())
        all_decided = all(decided.acquire(timeout=60) for _ in guesses)
        answer.set()
    assert all_decided
    assert sorted(guess.result().status_code for guess in guesses) == [401] * 5 + [429] * 95


def test_only_successes_are_billed(build, who, spent):
    def handler(request):
        set_cost(request, costs={"tokens": 7})
        return answers.pop(0)

    answers = [307, 422, 200]  # and then an exception
    site = build(who("llm", costs={"tokens": 40}) | BILLED, handler=handler)
    assert site.statuses("/missing", "/a", "/a", "/a", "/a") == [404, 307, 422, 200, 500]
    assert spent("llm") == {"tokens": 7, "streams": 0}


def test_cost_is_that_of_all_policies(build, spent):
    site = build({"count_if": {"cost": lambda _: False}}, handler=lambda request: 400 if set_cost(request, 9) else 200)
    assert site.statuses("/guess", "/reports") == [200, 200]
    assert spent() == {"logins": 0, "requests": 0, "credits": 0}


@pytest.mark.parametrize("counts", [lambda _: None, lambda _: 1 / 0])
def test_broken_function_counts(build, spent, caplog, counts):
    assert build({"count_if": {"failures": counts}}).post("/guess").text == "ok"
    assert spent()["logins"] == 1
    assert "count_if['failures'] failed" in caplog.text


def test_host_gives_way_to_counted_names(build, who, spent):
    build(who("py", attrs=dict.fromkeys("abcdefghijklmn", "x")) | FAILURES).post("/guess")
    assert spent() == {"logins": 0, "requests": 1, "credits": 1}


@pytest.mark.parametrize("names", ["abcdefghijklmno", ["failures"]])
def test_no_room_for_counted_names(settings, who, spent, names):
    app = wsgi.RateLimitMiddleware(None, Limiter(**settings), **who("py", attrs=dict.fromkeys(names, 1)), **FAILURES)
    with pytest.raises(InvalidError, match="count_if"):
        app({"REQUEST_METHOD": "GET"}, None)
    assert spent()["requests"] == 0


@pytest.mark.filterwarnings("ignore:StreamingHttpResponse must consume")
def test_stream_is_settled_at_its_end(build, who, spent):
    def handler(request):
        yield "held: "
        yield str(spent("llm")["streams"])
        set_cost(request, costs={"tokens": 7})

    assert build(who("llm", costs={"tokens": 40}) | BILLED, handler=handler).post().text == "held: 1"
    assert spent("llm") == {"tokens": 7, "streams": 0}


def test_refused_settlement_is_logged(build, who, settings, key, caplog):
    def handler(_):
        admin.execute_command("RL.POLICY.SET", key, "TIER", key, "LIMIT", 1, "WINDOW", "1s", "ALGO", "leaky-bucket")
        return 200

    with redis.Redis(*settings["address"].split(":"), password=settings["password"], protocol=2) as admin:
        assert build(who(key) | {"handler_cost": True}, handler=handler).post().text == "ok"
    assert "a settlement failed" in caplog.text


@pytest.mark.parametrize("options", [{}, {"handler_cost": True}])
def test_own_refusal_is_free(build, spent, options):
    assert build(options).statuses("/models/%2E%2E/reports", "/reports") == [400, 200]
    assert spent() == {"logins": 0, "requests": 1, "credits": 50}


def test_inner_refusal_returns_the_price_and_counted_names(build, who, spent):
    outer = who("py", costs={"tokens": 1}) | FAILURES | {"handler_cost": True}
    assert build(outer, who("inner", cost=4)).statuses("/reports", "/guess") == [429, 429]
    assert spent() == {"logins": 0, "requests": 2, "credits": 0}


def test_same_question_is_charged_once(build, who, spent):
    assert build({}, who("inner"), {}, {}).post().headers["x-ratelimit-remaining"] == "2"
    assert (spent()["requests"], spent("inner")) == (1, {"inner": 1})


def test_later_options_join_the_reservation(build, spent):
    def handler(request):
        set_cost(request, costs={"price": 9})
        return 200

    build({"count_if": {"tokens": bool}}, FAILURES, {"handler_cost": True}, handler=handler).post("/guess")
    assert spent() == {"logins": 0, "requests": 1, "credits": 9}


def test_later_reservation_asks_again(build, spent, caplog):
    build({}, FAILURES, FAILURES).post()
    assert spent()["requests"] == 2
    assert "charged twice" in caplog.text


def test_own_denial(build, who):
    def denied(_, decision):
        return site.response(decision.policy, 429, {"Content-Type": "text/x-own"})

    site = build(who("inner", cost=3) | {"denied": denied})
    assert site.statuses("/a/%2E/b", "/a", "/a/%2E/b", "/a" * 5000) == [400, 200, 429, 414]
    response = site.post()
    assert (response.text, response.headers["content-type"]) == ("inner", "text/x-own")
    assert response.headers.get("content-length", "5") == "5"
    assert {"retry-after", "ratelimit", "ratelimit-policy"} <= response.headers.keys()


def test_default_denial(build, who):
    response = build(who("inner", cost=4)).post()
    assert response.json()["violated-policies"] == ["inner"]
    assert response.headers["content-type"] == "application/problem+json"
    assert response.headers["x-ratelimit-limit"] == "3"


def test_handler_reads_the_tightest_decision(build, who):
    def handler(request):
        seen.append(decision_of(request))
        return 200

    seen = []
    layers = [who(tier) | {"exclude": ["/health"]} for tier in ["unlimited", "inner", "gold"]]
    site = build(*layers, handler=handler)
    site.post()
    site.post("/health", prefix="/api")
    assert (seen[0].policy, seen[0].remaining, seen[1]) == ("inner", 2, None)


def test_prefix(build, who):
    site = build(who("mounted"))
    for route in ["/short", "/middle", "/long"]:
        assert [site.post(route, prefix="/api/v1").status_code for _ in range(2)] == [200, 429]


def test_client_as_a_string_or_an_integer(build, key):
    number = int(key, 16)
    identities = [str(number), {"client": number}, number, key]
    assert build({"identify": lambda _: identities.pop(0)}).statuses(*["/login"] * 4) == [200, 429, 429, 200]


@pytest.mark.parametrize("identity", [b"bob", ["bob"], True, object()])
def test_wrong_identity(settings, identity):
    app = wsgi.RateLimitMiddleware(None, Limiter(**settings), identify=lambda _: identity)
    with pytest.raises(InvalidError, match="identify must return the client as a string"):
        app({"REQUEST_METHOD": "GET"}, None)
