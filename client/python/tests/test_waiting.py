import asyncio
import math
import threading
import time
from concurrent.futures import CancelledError
from contextlib import closing, nullcontext
from datetime import timedelta

import pytest

from rlserver import AsyncLimiter, DeniedError, InvalidError, Limiter, UnavailableError

LEAKY = {"algo": "leaky-bucket", "burst": 5}


def after_first_reply(limiter, hook):
    async def call(*args):
        del limiter._server.call
        reply = await limiter._server.call(*args)
        hook(reply)
        return reply

    limiter._server.call = call


@pytest.mark.parametrize("options", [{"burst": 1}, LEAKY])
def test_wait_and_pause(connect, key, options):
    limiter = connect()
    began = time.monotonic()
    assert [limiter.wait(key, 50, 1, **options).wait_ms for _ in range(4)] == [0] * 4
    assert time.monotonic() - began >= 0.059
    with pytest.raises(InvalidError, match="cost must be at most"):
        limiter.wait(key, 50, 1, cost=6, **options)
    for duration in ["1h", timedelta(hours=1), "3600", 0, "0", -1, 1 / 3]:
        limiter.pause(key, 50, 1, duration, **options)
        with pytest.raises(DeniedError) as denied:
            limiter.wait(key, 50, 1, timeout=600, **options)
        assert 3_000_000 < denied.value.decision.wait_ms <= 3_600_020


def test_no_place_that_comes_too_late(connect, key):
    limiter = connect()
    assert limiter.wait(key, 1, "1h", timeout=0, **LEAKY)
    with pytest.raises(DeniedError):
        limiter.wait(key, 1, "1h", timeout=600, **LEAKY)
    assert limiter.allow(key, 1, "1h", cost=0, **LEAKY).remaining == 4


@pytest.mark.parametrize("paused", [False, True])
def test_a_queued_wait_tells_a_pause_from_a_full_queue(connect, settings, key, paused):
    def queued(reply):
        reply[3] = 1
        assert other.allow(key, 1, "1h", cost=4, **LEAKY)
        if paused:
            other.pause(key, 1, "1h", "6h", **LEAKY)

    limiter, other = connect(), Limiter(**settings)
    after_first_reply(limiter, lambda _peeked: after_first_reply(limiter, queued))
    with closing(other), pytest.raises(DeniedError) if paused else nullcontext():
        limiter.wait(key, 1, "1h", timeout=600, **LEAKY)


def test_cancel_and_close(settings, key):
    async def cancel_task():
        limiter = AsyncLimiter(**settings)
        task = asyncio.create_task(limiter.wait(key, 1, 1))
        after_first_reply(limiter, lambda _: task.cancel())
        with pytest.raises(asyncio.CancelledError):
            await task
        assert not limiter._crowd._sizes
        await limiter.close()

    limiter, stop = Limiter(**settings), threading.Event()
    limiter.pause(key, 1, 1, "1h")
    asyncio.run(cancel_task())
    after_first_reply(limiter, lambda _: stop.set())
    with pytest.raises(CancelledError):
        limiter.wait(key, 1, 1, cancel=stop)
    after_first_reply(limiter, lambda _: limiter.close())
    with pytest.raises(InvalidError, match="closed"):
        limiter.wait(key, 1, 1)


def test_outage(connect, relay, key):
    limiter = connect(address=relay.address, fail_open=True)
    relay.faults += ["lose"] * 4
    with pytest.raises(UnavailableError):
        limiter.pause(key, 1, 1, 1)
    with pytest.raises(DeniedError, match="unavailable"):
        limiter.wait(key, 1, 1, timeout=0)
    assert limiter.wait(key, 1, 1, fail_open=True).fallback
    assert not limiter.wait(key, 1, 1).fallback


def test_an_older_server_gets_no_request_in_place_of_a_pause(connect, key):
    async def send(command):
        assert "PAUSE" in command
        raise InvalidError("unknown option 'PAUSE'")

    limiter = connect()
    limiter._server._send = send
    with pytest.raises(InvalidError, match="a pause needs rlserver"):
        limiter.pause(key, 1, 1, 1)


def test_refund_and_reset(connect, relay, key):
    limiter = connect(address=relay.address)
    limiter.allow(key, 10, "365d", cost=5)
    relay.faults.append("drop")
    with pytest.raises(UnavailableError):
        limiter.refund(key, 2)
    assert [limiter.refund(key, 10), limiter.refund(key, 1)] == [3, 0]
    limiter.pause(key, 1, 1, "1h")
    assert limiter.reset(key) == 1
    assert limiter.allow(key, 1, 1)
    limiter.check(key, tier="py", cost=5)
    assert limiter.refund(key, 2, policy="py-requests", tier="py") == 2
    assert limiter.reset(key, policy="*") == 2


def test_mistakes(connect, key):
    limiter = connect()
    for name, call in {
        "timeout": lambda: limiter.wait(key, 1, 1, timeout=math.nan),
        "peek": lambda: limiter.wait(key, 1, 1, peek=True),
        "duration": lambda: limiter.pause(key, 1, 1, math.inf),
        "cost": lambda: limiter.pause(key, 1, 1, 1, cost=1),
        "PAUSE": lambda: limiter.pause(key, 1, 1, 1, algo="fixed-window"),
        "units": lambda: limiter.refund(key, -1),
        "policy": lambda: limiter.reset(key, tier="py"),
    }.items():
        with pytest.raises(InvalidError, match=name):
            call()
