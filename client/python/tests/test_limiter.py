import asyncio
import os
import shutil
import socket
import ssl
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from unittest.mock import ANY

import pytest

from rlserver import AccessError, AsyncLimiter, Decision, DeniedError, InvalidError, Limiter, UnavailableError, Usage


def eventually(condition):
    deadline = time.monotonic() + 30
    while not condition():
        assert time.monotonic() < deadline


def remaining(limiter, key):
    return limiter.allow(key, 100, "365d", cost=0).remaining


def used(limiter, key):
    return {usage.policy: usage.used for usage in limiter.usage(key, tier="llm")}


def test_allow(connect, key):
    limiter = connect()
    assert limiter.allow(key, 1, "1h", burst=3, peek=True)
    assert limiter.allow(key, 1, timedelta(hours=1), burst=3, cost=2) == Decision(True, 3, 1, 0, 7_200_000)
    assert not limiter.allow(key, 1, 3600, burst=3, cost=2)
    assert limiter.allow(key + "ä", 1, 1.001).reset_ms == 1001


def test_check_and_usage(connect, key):
    limiter = connect()
    request = {"tier": "free", "uri": "GET /Items/", "address": "192.0.2.1", "attrs": {"team": 7, "org": None}}
    assert limiter.check(key, cost=2, **request) == Decision(True, 5, 3, 0, ANY, "free", 5, 86_400_000)
    assert limiter.usage(key, **request) == [Usage("free", limit=5, used=2, remaining=3, reset_ms=ANY, granted=0)]


def test_whole_usage(connect, key):
    limiter = connect()
    began_ms = time.time() * 1000
    with limiter.reserve(key, tier="metered", endpoint="POST /embed"):  # its price is 5
        pass
    with limiter.reserve(key, tier="metered", endpoint="POST /embed") as reservation:
        reservation.settle(costs={"price": 1})
    assert limiter.usage(key, tier="metered") == []
    [row] = [row for row in limiter.usage(key, tier="metered", all=True) if row.policy == "credits"]
    assert row == Usage("credits", 4, 6, 0, ANY, 0, start_ms=ANY, end_ms=ANY, over=2, overage=20)
    assert row.start_ms <= began_ms < row.end_ms
    with pytest.raises(InvalidError, match="all must"):
        limiter.usage(key, all="yes")


def test_wrong_argument(connect):
    limiter = connect()
    for call, message in [
        (lambda: limiter.allow("k", 1, "soon"), "window.*soon"),
        (lambda: limiter.allow("k", 1.5, "1s"), "limit.*1.5"),
        (lambda: limiter.allow(None, 1, "1s"), "key.*None"),
        (lambda: limiter.allow("", 1, "1s"), "key"),
        (lambda: limiter.allow("k" * 70_000, 1, "1s"), "key.*70000"),
        (lambda: limiter.check("k", apikey="x"), "apikey.*api_key"),
        (lambda: limiter.check("k", address="TRYAGAIN"), "ADDRESS"),
        (lambda: limiter.reserve("k", 1).__enter__(), "window"),
        (lambda: limiter.reserve("k", 1, "1s", tier="free").__enter__(), "tier"),
        (lambda: connect(address="a:secret@host:1"), "host:port.*'...@host:1'"),
        (lambda: connect(timeout=0), "timeout"),
        (lambda: connect(fail_open="false"), "fail_open"),
        (lambda: connect(tls=ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)), "tls"),
        (lambda: connect(tls_ca="missing.crt"), "missing.crt"),
    ]:
        with pytest.raises(InvalidError, match=message):
            call()


@pytest.mark.parametrize("options", [{"password": "wrong"}, {"password": None}, {"username": "reader"}])
def test_wrong_password(connect, options):
    limiter = connect(**options)
    for attrs in [{}, {"a": 1, "b": 2, "c": 3}, {}]:
        with pytest.raises(AccessError, match="password"):
            limiter.check("k", attrs=attrs)


@pytest.fixture
def secure():
    files = {name: os.environ[name.upper()] for name in ["tls_ca", "tls_cert", "tls_key"]}
    return {"address": os.environ["RLSERVER_TLS"], **files}


def test_tls(connect, secure):
    assert not connect(**secure).check("k").fallback
    with pytest.raises(AccessError, match="certificate"):
        connect(address=secure["address"], tls=True).check("k")


def test_mistake_in_the_address_or_tls_is_no_outage(connect, settings, secure):
    for options in [
        {"address": secure["address"]},
        secure | {"address": settings["address"]},
        secure | {"tls_cert": None, "tls_key": None},
        {"address": os.environ["RLSERVER_HTTP"]},
    ]:
        limiter = connect(**options)
        for _ in range(3):
            with pytest.raises(AccessError):
                limiter.allow("k", 1, "1s")


def test_tls_ca_replaces_the_systems_authorities(connect, secure, monkeypatch):
    monkeypatch.setenv("SSL_CERT_FILE", secure["tls_ca"])
    assert not connect(**secure | {"tls_ca": None}).check("k").fallback
    with pytest.raises(AccessError, match="certificate"):
        connect(**secure | {"tls_ca": os.environ["OTHER_CA"]}).check("k")


def test_new_connection_reads_renewed_files(connect, secure, tmp_path):
    ca = shutil.copy2(os.environ["OTHER_CA"], tmp_path)
    limiter = connect(**secure | {"tls_ca": ca})
    with pytest.raises(AccessError, match="certificate"):
        limiter.check("k")
    shutil.copy(secure["tls_ca"], ca)
    assert not limiter.check("k").fallback


def in_threads(count, call):
    together = threading.Barrier(count)

    def work(_):
        together.wait()
        return call()

    with ThreadPoolExecutor(count) as pool:
        return list(pool.map(work, range(count)))


def test_new_threads_share_one_tls_context(settings, secure, key, monkeypatch):
    limiter = Limiter(**settings | secure)
    monkeypatch.setattr(ssl, "create_default_context", lambda **_: pytest.fail("a second context"))
    assert sum(map(bool, in_threads(32, lambda: limiter.allow(key, 1, "365d")))) == 1


def test_burst_ends_if_the_server_is_silent():
    async def burst(limiter):
        return await asyncio.gather(*(limiter.check("k") for _ in range(3000)))

    with socket.create_server(("127.0.0.1", 0), backlog=100) as silent:
        address = f"127.0.0.1:{silent.getsockname()[1]}"
        limiter = Limiter(address, timeout=0.5)
        decisions = in_threads(32, lambda: limiter.check("k"))
        assert len({id(decision.error.__cause__) for decision in decisions}) < 32  # timeouts did not add up
        decisions = asyncio.run(burst(AsyncLimiter(address)))
        assert len({id(decision.error.__cause__) for decision in decisions}) == 1


@pytest.mark.parametrize("fail_open", [True, False])
def test_outage_shows_in_result_and_once_in_log(connect, fail_open, caplog):
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        limiter = connect(address=f"127.0.0.1:{unused.getsockname()[1]}", fail_open=fail_open)
        for decision in [limiter.check("k"), limiter.allow("k", 1, "1s")]:
            assert (decision.allowed, decision.fallback, type(decision.error)) == (fail_open, True, UnavailableError)
        assert len(caplog.records) == 1
        with pytest.raises(UnavailableError):
            limiter.usage("k")


@pytest.mark.parametrize("fault", ["drop", "mute"])
def test_call_without_id_is_sent_once(connect, relay, key, fault):
    relay.faults = [fault]
    limiter = connect(address=relay.address, timeout=1)
    assert limiter.allow(key, 100, "365d").fallback
    eventually(lambda: not limiter.allow("other", 7, "1s").fallback)
    assert remaining(connect(), key) == 99


def test_burst_on_busy_event_loop_is_counted_exactly(settings, key):
    async def compute():
        end = time.monotonic() + 1.1
        eventually(lambda: time.monotonic() > end)

    async def burst():
        limiter = AsyncLimiter(**settings | {"timeout": 1})
        return await asyncio.gather(*(limiter.allow(key, 100, "365d") for _ in range(1000)), compute())

    assert sum(map(bool, asyncio.run(burst()))) == 100


def test_burst_that_outlasts_the_timeout_waits_its_turn(settings, relay, key):
    async def burst():
        limiter = AsyncLimiter(**settings | {"address": relay.address, "timeout": 1})
        return await asyncio.gather(*(limiter.allow(key, 1, "365d") for _ in range(300)))

    relay.bytes_per_second = 9000  # the replies take 1.5 s
    assert sum(map(bool, asyncio.run(burst()))) == 1


def test_several_event_loops(settings, key):
    limiter = AsyncLimiter(**settings)
    assert [asyncio.run(limiter.allow(key, 3, "1h")).remaining for _ in range(2)] == [2, 1]


def test_reservation_settles_once(connect, key):
    limiter = connect()
    with limiter.reserve(key, tier="llm", costs={"tokens": 40}) as reservation:
        assert used(limiter, key) == {"streams": 1, "tokens": 40}
        with pytest.raises(DeniedError, match="tokens"), limiter.reserve(key, tier="llm", costs={"tokens": 61}):
            pytest.fail("a denied block ran")
        reservation.settle(costs={"tokens": 15})
    assert used(limiter, key) == {"streams": 0, "tokens": 15}
    with pytest.raises(InvalidError), limiter.reserve(key, tier="llm", costs={"tokens": 40}) as reservation:
        reservation.settle(costs={"token": 1})
    assert used(limiter, key) == {"streams": 0, "tokens": 55}


def test_calls_with_id_are_repeated_and_charged_once(connect, relay, key):
    relay.faults = ["drop", None, "lose", "lose", "lose"]
    with connect(address=relay.address).reserve(key, 100, "365d", cost=40) as reservation:
        assert reservation.decision.remaining == 60
        reservation.settle(15)
    direct = connect()
    eventually(lambda: remaining(direct, key) == 85)


def test_failing_closed_returns_the_estimate(connect, relay, key):
    relay.faults = ["drop", "drop"]
    with pytest.raises(DeniedError, match="unavailable"):
        connect(address=relay.address, fail_open=False).reserve(key, 100, "365d", cost=40).__enter__()
    direct = connect()
    eventually(lambda: remaining(direct, key) == 100)


def test_canceled_task_ends_its_reservation(settings, relay, key):
    async def cancel():
        limiter = AsyncLimiter(**settings | {"address": relay.address})
        task = asyncio.create_task(limiter.reserve(key, 100, "365d", cost=40).__aenter__())
        asyncio.get_running_loop().call_soon(task.cancel)
        while b"COST\r\n$1\r\n0\r\n$3\r\nEND" not in await asyncio.to_thread(relay.sent.get, timeout=30):
            pass
        return await limiter.allow(key, 100, "365d", cost=0)

    assert asyncio.run(cancel()).remaining == 100


@pytest.mark.parametrize(
    ("username", "lookups", "options"),
    [
        ("default", 2, {"tier": "llm", "costs": {"tokens": 99}}),  # the decision names the other policy
        ("decider", 1, {"tier": "llm"}),
        ("default", 0, {"limit": 1, "window": "3s", "algo": "concurrency"}),
    ],
)
def test_lease_is_renewed(connect, relay, key, username, lookups, options):
    with connect(address=relay.address, username=username).reserve(key, **options):
        sent = [relay.sent.get()]
        while sent.count(sent[0]) < 3:
            sent.append(relay.sent.get(timeout=30))
    assert sum(b"RL.INSPECT" in command for command in sent) == lookups
