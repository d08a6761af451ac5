import asyncio
import math
import threading
import time
from concurrent.futures import CancelledError, ThreadPoolExecutor
from contextlib import closing, nullcontext
from datetime import timedelta
from functools import partial

import pytest

from rlserver import AsyncLimiter, DeniedError, InvalidError, Limiter, UnavailableError
from rlserver._commands import allow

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


def test_a_pause_of_zero_is_none(connect, key):
    limiter = connect()
    for duration in [0, "0", "0s", -1.5, timedelta()]:
        limiter.pause(key, 1, "1h", duration)
    assert limiter.allow(key, 1, "1h")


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
        assert not limiter._lines._places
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
        limiter.pause(key + "-other", 1, 1, 1)
    with pytest.raises(DeniedError, match="unavailable"):
        limiter.wait(key, 1, 1, timeout=0)
    assert limiter.wait(key, 1, 1, fail_open=True).fallback
    assert not limiter.wait(key, 1, 1).fallback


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
    assert limiter.reset(key, policy="*") == 0  # these policies are quotas
    assert limiter.reset(key, policy="py-requests", tier="py") == 1


def test_refund_names_its_limit(connect, key):
    limiter = connect()
    limiter.allow(key, 5, "365d", cost=2)
    limiter.allow(key, 100, "30d", cost=50)
    assert [limiter.refund(key, 10, 5, "365d"), limiter.refund(key, 10)] == [2, 10]


def test_mistakes(connect, key):
    limiter = connect()
    for name, call in {
        "timeout": lambda: limiter.wait(key, 1, 1, timeout=math.nan),
        "peek": lambda: limiter.wait(key, 1, 1, peek=True),
        "duration": lambda: limiter.pause(key, 1, 1, math.inf),
        "cost": lambda: limiter.pause(key, 1, 1, 1, cost=1),
        "PAUSE": lambda: limiter.pause(key, 1, 1, 1, algo="fixed-window"),
        "units": lambda: limiter.refund(key, -1),
        "window": lambda: limiter.refund(key, 1, limit=5),
        "policy": lambda: limiter.reset(key, tier="py"),
    }.items():
        with pytest.raises(InvalidError, match=name):
            call()


def test_small_waits_do_not_starve_a_large_one(connect, key):
    def small():
        while not done.is_set():
            limiter.wait(key, 1000, "1s", cost=50)

    limiter, done = connect(), threading.Event()
    limiter.wait(key, 1000, "1s", cost=1000)
    with ThreadPoolExecutor() as pool:
        loops = [pool.submit(small) for _ in range(3)]
        try:
            limiter.wait(key, 1000, "1s", cost=600, timeout=15)
        finally:
            done.set()
    assert [loop.result() for loop in loops] == [None] * 3


def test_policies_charge_all_or_nothing(connect, key, spent):
    limiter = connect()
    wait = partial(limiter.wait, key, tier="worker", timeout=600)
    assert wait(costs={"tokens": 600})
    with pytest.raises(DeniedError, match="worker-tokens"):
        wait(costs={"tokens": 600})
    with pytest.raises(InvalidError, match="at most 1000, the capacity of the policy worker-tokens"):
        wait(costs={"tokens": 1001}, cost=3, timeout=None)
    with pytest.raises(DeniedError, match="blocked"):
        wait(address="203.0.113.1", timeout=None)
    assert wait(costs={"tokens": 100}, endpoint="/hourly")
    with pytest.raises(DeniedError):  # it takes no place in the leaky bucket
        wait(costs={"tokens": 100}, endpoint="/hourly")
    assert spent("worker") == {"worker-requests": 2, "worker-tokens": 700}


def test_cancel_ends_the_delay_of_a_policy(settings, key):
    limiter, stop = Limiter(**settings), threading.Event()
    limiter.wait(key, tier="worker", endpoint="/hourly")
    after_first_reply(limiter, lambda _: stop.set())
    with closing(limiter), pytest.raises(CancelledError):
        limiter.wait(key, tier="worker", endpoint="/hourly", cancel=stop)


@pytest.mark.parametrize("end", ["cancel", "reset"])
def test_a_denied_call_holds_up_later_ones(settings, key, spent, end):
    async def start(tokens):
        """Return a call that has got its first reply."""
        replied = asyncio.Event()
        after_first_reply(limiter, lambda _: replied.set())
        task = asyncio.create_task(wait(costs={"tokens": tokens}))
        await replied.wait()
        return task

    async def lose(*_):
        raise UnavailableError("lost")

    async def story():
        await wait(costs={"tokens": 600})
        large = await start(600)
        with pytest.raises(DeniedError):
            await wait(costs={"tokens": 1}, timeout=0.01)
        with pytest.raises(InvalidError, match="at most 1000"):
            await wait(costs={"tokens": 1001})
        assert await limiter.wait(key + "-other", tier="worker", timeout=0)
        limiter._server.call = lose
        assert (await wait(fail_open=True)).fallback
        del limiter._server.call
        small = await start(1)
        assert spent("worker")["worker-tokens"] == 600
        if end == "cancel":
            large.cancel()
        else:
            await limiter.reset(key, policy="worker-requests")
            await limiter.reset(key, policy="worker-tokens")
        assert await small
        await asyncio.wait([large])
        await limiter.close()

    limiter = AsyncLimiter(**settings)
    wait = partial(limiter.wait, key, tier="worker")
    asyncio.run(story())
    assert spent("worker") == {"worker-requests": 2, "worker-tokens": 601}
    assert not limiter._lines._places


def test_a_thread_behind_a_denied_call(settings, key, monkeypatch):
    limiter, stop = Limiter(**settings), threading.Event()
    with closing(limiter), limiter._lines.join(allow(key, 1, 1, {}), denied=True):
        after_first_reply(limiter, lambda _: stop.set())
        with pytest.raises(CancelledError):
            limiter.wait(key, 1, 1, cancel=stop)
        monkeypatch.setattr(limiter._server.transport, "scope", lambda: "a forked process")
        assert limiter.wait(key, 1, 1, timeout=0)
