"""Waits until a request may go."""

import math
import random
import threading
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import CancelledError
from contextlib import contextmanager
from dataclasses import replace
from time import monotonic

from ._commands import Ask, flag, read_decision
from ._results import Decision, DeniedError, InvalidError, UnavailableError
from ._server import Server

SPREAD_SECONDS = 0.001  # for each other denied call of the key, so that a crowd does not ask again all at once
NAP_SECONDS = 1  # how soon a sleeping call notices that the limiter is closed


class Crowd:
    """Counts the calls that sleep after a denial, by their key."""

    def __init__(self) -> None:
        self._sizes: Counter[object] = Counter()
        self._lock = threading.Lock()

    @contextmanager
    def join(self, key: object) -> Iterator[int]:
        """Yield the number of the others."""
        with self._lock:
            others = self._sizes[key]
            self._sizes[key] += 1
        try:
            yield others
        finally:
            with self._lock:
                self._sizes[key] -= 1
                if not self._sizes[key]:
                    del self._sizes[key]


class Waiter:
    """One call of wait."""

    def __init__(
        self, server: Server, ask: Ask, timeout: float | None, fail_open: bool, cancel: threading.Event | None = None
    ) -> None:
        if timeout is not None and not (isinstance(timeout, int | float) and timeout >= 0):
            raise InvalidError(f"timeout must be None, or 0 or more seconds, got {timeout!r}")
        if cancel is not None and not isinstance(cancel, threading.Event):
            raise InvalidError(f"cancel must be a threading.Event, got {type(cancel).__name__}")
        self._server = server
        self._ask = ask
        self._deadline = math.inf if timeout is None else monotonic() + timeout
        self._fail_open = flag("fail_open", fail_open)
        self._cancel = cancel or server.transport.Event()

    async def wait(self, crowd: Crowd) -> Decision:
        while True:
            decision = await self._take_turn()
            seconds = decision.wait_ms / 1000
            if decision.allowed:
                await self._sleep(seconds)
                if not seconds or not await self._paused():
                    return replace(decision, wait_ms=0)
            else:
                with crowd.join(self._ask.arguments[0]) as others:
                    spread = min(others * SPREAD_SECONDS, (self._time_left() - seconds) / 2)
                    await self._sleep(seconds + random.uniform(0, spread))

    async def _take_turn(self) -> Decision:
        try:
            # A place in a queue cannot be given back. Callers that took one and left would keep the queue full.
            if self._ask.leaky and self._deadline < math.inf:
                self._refuse_futile(await self._decide(self._ask, "PEEK"))
            decision = await self._decide(self._ask)
        except UnavailableError as error:
            decision = self._server.fall_back(error, self._fail_open)
        self._refuse_futile(decision)
        return decision

    def _refuse_futile(self, decision: Decision) -> None:
        start_ms = decision.wait_ms
        if start_ms < 0:
            raise InvalidError(f"cost must be at most {decision.limit}, the bucket's capacity, got {self._ask.cost}")
        if self._ask.leaky and not decision.allowed:
            start_ms = max(start_ms, decision.reset_ms)  # the whole queue comes first
        if start_ms / 1000 > self._time_left():
            raise DeniedError(replace(decision, allowed=False, wait_ms=start_ms))

    async def _paused(self) -> bool:
        """A queue that is only full has room after one unit's share of its length. wait_ms is rounded up."""
        try:
            peeked = await self._decide(replace(self._ask, cost=1), "PEEK")
        except UnavailableError:
            return False
        return not peeked.allowed and (peeked.wait_ms - 1) * peeked.limit > peeked.reset_ms

    async def _decide(self, ask: Ask, *options: str) -> Decision:
        if self._cancel.is_set():
            raise CancelledError
        return read_decision(await self._server.call(ask.command(*options)))

    async def _sleep(self, seconds: float) -> None:
        """End early if the next decision will raise."""
        end = monotonic() + seconds
        while (left := end - monotonic()) > 0 and not self._server.closed and not self._cancel.is_set():
            await self._server.transport.wait(self._cancel, min(left, NAP_SECONDS))

    def _time_left(self) -> float:
        return max(self._deadline - monotonic(), 0)
