import asyncio
import os
import socket
from concurrent.futures import Future, ThreadPoolExecutor

import pytest
from test_limiter import eventually, remaining

from rlserver import AccessError, AsyncLimiter, InvalidError


def charge_many(limiter, key, count=30):
    """Charge enough keys for each server to get some, and return the number of fallbacks."""
    return sum(limiter.allow(f"{key}-{i}", 100, "365d").fallback for i in range(count))


def test_wrong_list(connect):
    for address, message in [([], r"\[\]"), (["a:1", "b"], "'b'"), ([7379], "7379"), ("a:1,b:2", "a list of these")]:
        with pytest.raises(InvalidError, match=message):
            connect(address=address)


def test_unsent_call_goes_to_the_next_server(connect, settings, relay, key):
    relay.loading = True
    with socket.socket() as dead, socket.create_server(("127.0.0.1", 0)) as paused:
        dead.bind(("127.0.0.1", 0))
        others = [f"127.0.0.1:{unusable.getsockname()[1]}" for unusable in (dead, paused)]
        assert charge_many(connect(address=[*others, relay.address, settings["address"]], timeout=1), key) == 0
    direct = connect()
    assert {remaining(direct, f"{key}-{i}") for i in range(30)} == {99}


def test_server_that_refuses_the_login_is_skipped(connect, settings, relay, key):
    refusing = os.environ["RLSERVER_OTHER_PASSWORD"]
    limiter = connect(address=[refusing, relay.address])
    assert charge_many(limiter, key) == 0
    relay.loading = True
    for i in range(10):
        with pytest.raises(AccessError, match="password"):
            limiter.allow(f"{key}-{i}", 100, "365d")


@pytest.mark.parametrize("fault", ["drop", "mute"])
def test_failed_server_is_skipped_until_it_answers(connect, settings, relay, key, fault):
    limiter = connect(address=[relay.address, settings["address"]], timeout=1)
    relay.faults = [fault]
    keys = (f"{key}-first-{i}" for i in range(100))
    lost = next(key for key in keys if limiter.allow(key, 100, "365d").fallback)
    relay.loading = True
    assert charge_many(limiter, key) == 0
    assert (relay.sent.qsize(), remaining(connect(), lost)) == (1, 99)  # it was not sent again
    relay.loading = False
    eventually(lambda: not limiter.allow(lost, 100, "365d").fallback and relay.sent.qsize() > 1)


def test_home_gets_all_calls_and_then_its_heir(connect, relays, key):
    _, heir, home = three = [relays("127.0.0.1") for _ in range(3)]
    home.rank, heir.rank = 1, 2
    limiter = connect(address=[relay.address for relay in three])

    def asked():
        before = [relay.sent.qsize() for relay in three]
        assert charge_many(limiter, f"{key}-{sum(before)}") == 0
        return [relay.sent.qsize() > sent for relay, sent in zip(three, before, strict=True)]

    eventually(lambda: asked() == [False, False, True])
    home.loading = True
    eventually(lambda: asked() == [False, True, False])
    home.loading, home.rank, heir.rank = False, 0, 0
    eventually(lambda: all(asked()))


def test_settlement_is_retried_on_another_server(connect, relays, key):
    both = [relays("127.0.0.1"), relays("127.0.0.1")]
    limiter = connect(address=[relay.address for relay in both], timeout=1)
    with limiter.reserve(key, 100, "365d", cost=40) as reservation:
        used = next(relay for relay in both if relay.sent.qsize())
        used.faults = ["lose"] * 100
        reservation.settle(15)
    direct = connect()
    eventually(lambda: remaining(direct, key) == 85)


def test_name_with_several_addresses(connect, relays, key, monkeypatch):
    # The certificate has the name localhost, but none of these addresses. The last one is dead.
    first = relays("127.0.42.2", 0, "RLSERVER_TLS")
    port = first.server_address[1]
    second = relays("127.0.42.3", port, "RLSERVER_TLS")
    real = socket.getaddrinfo

    def getaddrinfo(host, *args, **options):
        hosts = ["127.0.42.2", "127.0.42.3", "127.0.42.4"] if host == "localhost" else [host]
        return [found for host in hosts for found in real(host, *args, **options)]

    monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)
    files = {name: os.environ[name.upper()] for name in ["tls_ca", "tls_cert", "tls_key"]}
    limiter = connect(address=f"localhost:{port}", **files)
    eventually(lambda: charge_many(limiter, key) == 0 and second.connections > 0)
    assert charge_many(limiter, key) == 0


@pytest.fixture
def names(monkeypatch):
    """The address of each name. With None, its lookup fails."""
    names = {"localhost": "127.0.0.1", "other.test": "127.0.0.1"}
    real = socket.getaddrinfo

    def getaddrinfo(host, *args, **options):
        if address := names.get(host, host):
            return real(address, *args, **options)
        raise socket.gaierror("no answer")

    monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)
    return names


def hosts(limiter):
    return list(limiter._server.nodes._entries[0].nodes)


class FullExecutor(ThreadPoolExecutor):
    def submit(self, *_):
        return Future()


def test_connecting_needs_no_executor(settings, relay, key, names):
    async def decide():
        asyncio.get_running_loop().set_default_executor(FullExecutor())
        limiter = AsyncLimiter(**settings | {"address": f"localhost:{relay.server_address[1]}"})
        assert not (await limiter.allow(key, 1, "365d")).fallback
        eventually(lambda: hosts(limiter) == ["127.0.0.1"])
        relay.faults = ["lose"]
        return [bool(await limiter.allow(key, 1, "365d")) for _ in range(3)]

    assert asyncio.run(decide()) == [True, False, False]


def test_last_known_address_is_used_until_the_name_has_another(connect, relay, relays, names):
    port = relay.server_address[1]
    limiter = connect(address=f"localhost:{port}")
    limiter.check("k")
    eventually(lambda: hosts(limiter) == ["127.0.0.1"])
    names["localhost"] = None
    relay.faults = ["lose"]
    assert [limiter.check("k").fallback for _ in range(2)] == [True, False]
    relays("127.0.42.2", port)
    names["localhost"] = "127.0.42.2"
    relay.loading = True
    eventually(lambda: not limiter.check("k").fallback)


def test_tls_verifies_the_name_at_its_known_address(connect, names):
    files = {name: os.environ[name.upper()] for name in ["tls_ca", "tls_cert", "tls_key"]}
    limiter = connect(address=os.environ["RLSERVER_TLS"].replace("127.0.0.1", "other.test"), **files)
    for _ in range(2):
        with pytest.raises(AccessError, match=r"not valid for 'other\.test'"):
            limiter.check("k")
        eventually(lambda: hosts(limiter) == ["127.0.0.1"])


@pytest.mark.parametrize("change", [lambda limiter: limiter.refund("k", 1), lambda limiter: limiter.reset("k")])
def test_no_decision_waits_behind_a_change(connect, relay, key, change):
    limiter = connect(address=relay.address)
    relay.faults = ["hold"]
    with ThreadPoolExecutor() as pool:
        changed = pool.submit(change, limiter)
        relay.sent.get(timeout=30)
        fallback = limiter.allow(key, 100, "365d").fallback
        relay.released.set()
        assert (fallback, changed.result()) == (False, 0)
