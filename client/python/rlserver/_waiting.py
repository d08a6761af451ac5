"""Waits until a request may go."""

import math
import threading
from concurrent.futures import CancelledError
from dataclasses import replace
from time import monotonic
from typing import Any

from ._commands import Ask, flag, read_decision
from ._lines import Lines
from ._local import CLOSED_WAIT_MS
from ._results import Decision, DeniedError, InvalidError, UnavailableError
from ._server import Server

ASK_AGAIN_SECONDS = 1  # the longest sleep of a denied call; it holds up later calls, so it must notice a reset
NAP_SECONDS = 1  # how soon a sleeping call notices that the limiter is closed
CANCEL_SECONDS = 0.05  # how soon a call that awaits its turn notices cancel; a thread can wait for only one event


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
        self._turn_nap = CANCEL_SECONDS if cancel else NAP_SECONDS

    async def wait(self, lines: Lines) -> Decision:
        while True:
            decision = await self._take_permit(lines)
            await self._sleep(decision.wait_ms / 1000)
            if not decision.wait_ms or not await self._paused():
                return replace(decision, wait_ms=0)

    async def _take_permit(self, lines: Lines) -> Decision:
        with lines.join(self._ask, denied=False) as turn:
            decision = await self._take_turn(turn)
        if decision.allowed:
            return decision
        with lines.join(self._ask, denied=True) as turn:
            while not decision.allowed:
                await self._sleep(min(decision.wait_ms / 1000, ASK_AGAIN_SECONDS))
                decision = await self._take_turn(turn)
        return decision

    async def _take_turn(self, turn: Any) -> Decision:
        try:
            await self._await_turn(turn)
            # A place in a leaky bucket cannot be given back. Callers that took one and left would keep its queue full.
            may_queue = self._ask.leaky or self._ask.name == "RL.CHECK"
            if may_queue and self._deadline < math.inf:
                self._refuse_futile(await self._decide(self._ask, "PEEK"))
            decision = await self._decide(self._ask)
        except UnavailableError as error:
            decision = self._server.fall_back(self._ask, error, self._fail_open)
        self._refuse_futile(decision)
        return decision

    async def _await_turn(self, turn: Any) -> None:
        """Peek meanwhile, so that a futile call fails without its turn, and fail_open applies in an outage."""
        while not turn.is_set():
            peeked = await self._decide(self._ask, "PEEK")
            self._refuse_futile(peeked)
            if not self._time_left():
                raise DeniedError(replace(peeked, allowed=False, wait_ms=CLOSED_WAIT_MS))
            seconds = max(peeked.wait_ms / 1000, ASK_AGAIN_SECONDS)
            await self._sleep(min(seconds, self._time_left()), turn)

    def _refuse_futile(self, decision: Decision) -> None:
        start_ms = decision.wait_ms
        if start_ms < 0 and decision.policy and not decision.per_window:  # a block
            raise DeniedError(decision)
        if start_ms < 0 and decision.policy:
            most = f"{decision.limit}, the capacity of the policy {decision.policy}"
            raise InvalidError(f"the cost must be at most {most}")
        if start_ms < 0:
            raise InvalidError(f"cost must be at most {decision.limit}, the bucket's capacity, got {self._ask.cost}")
        if self._ask.leaky and not decision.allowed:
            start_ms = max(start_ms, decision.reset_ms)  # the whole queue comes first
        if start_ms / 1000 > self._time_left():
            raise DeniedError(replace(decision, allowed=False, wait_ms=start_ms))

    async def _paused(self) -> bool:
        """A queue that is only full has room after one unit's share of its length. wait_ms is rounded up."""
        if not self._ask.leaky:  # a policy cannot be paused
            return False
        try:
            peeked = await self._decide(replace(self._ask, cost=1), "PEEK")
        except UnavailableError:
            return self._server.local.pause_left(self._ask) > 0
        return not peeked.allowed and (peeked.wait_ms - 1) * peeked.limit > peeked.reset_ms

    async def _decide(self, ask: Ask, *options: str) -> Decision:
        self._raise_if_stopped()
        return read_decision(await self._server.call(ask.command(*options)))

    async def _sleep(self, seconds: float, turn: Any = None) -> None:
        """End early if turn is set."""
        event, nap = (turn, self._turn_nap) if turn else (self._cancel, NAP_SECONDS)
        end = monotonic() + seconds
        while (left := end - monotonic()) > 0 and not (turn and turn.is_set()):
            self._raise_if_stopped()
            await self._server.transport.wait(event, min(left, nap))

    def _raise_if_stopped(self) -> None:
        if self._cancel.is_set():
            raise CancelledError
        if self._server.closed:
            raise InvalidError("the limiter is closed")

    def _time_left(self) -> float:
        return max(self._deadline - monotonic(), 0)
