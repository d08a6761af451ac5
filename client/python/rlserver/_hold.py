"""The calls of one reservation, from its decision to its settlement."""

import secrets
import time
from asyncio import CancelledError
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace

from ._commands import COST, Ask, Command, read_decision, read_map
from ._results import AccessError, Decision, DeniedError, LimiterError, UnavailableError
from ._server import Server

ASSUMED_LEASE_MS = 1000  # until the real one is known
ID_LEASE_MS = 600_000  # how long a rate limit remembers an ID
MIN_LEASE_MS = 30  # prevents a busy loop
RENEWALS_PER_LEASE = 3
END_RETRY_SECONDS = 5  # after twice as long, the server would charge a repeated END again
END_PAUSE_SECONDS = 0.2


class Hold:
    def __init__(self, server: Server, ask: Ask) -> None:
        self._server = server
        self._transport = server.transport
        self._ask = ask  # with the estimates, which renewals repeat
        self._final = ask
        self._id = secrets.token_hex(16)
        self._ended = server.transport.Event()
        self._answered = False
        self._local = False  # this process has charged its own bucket

    async def begin(self) -> Decision:
        """Decide the request and start to renew it, or raise DeniedError."""
        try:
            decision = await self._send(self._ask.command())
        except UnavailableError as error:
            decision = self._server.fall_back(self._ask, error)
            self._local = decision.allowed and self._ask.name == "RL.ALLOW"
        except CancelledError:
            self.cancel()
            raise
        if not decision.allowed:
            if decision.fallback:
                self.cancel()
            raise DeniedError(decision)
        self._transport.spawn(self._renew(decision))
        return decision

    def report(self, cost: int | None, costs: Mapping[str, int] | None) -> bool:
        """Set the costs of the settlement, and report whether that is still to come."""
        if self._ended.is_set():
            return False
        self._final = self._final.with_costs(cost, costs)
        return True

    def reported(self) -> bool:
        return self._final is not self._ask

    def zero(self, name: str) -> None:
        """Set a cost of the settlement to 0, whether it was reserved or not."""
        if name == COST and name not in self._ask.costs:  # an attribute may have that name too
            self._final = replace(self._final, cost=0)
        else:
            self._final = replace(self._final, costs={**self._final.costs, name: 0})

    def cancel(self) -> None:
        self._transport.spawn(self._undo())

    def ended(self) -> bool:
        return self._ended.is_set()

    async def settle(self, cost: int | None = None, costs: Mapping[str, int] | None = None) -> None:
        if not self.report(cost, costs):
            return
        end = self._final.command("END")
        self._ended.set()
        if self._local:
            self._server.local.settle(self._ask, self._final.cost)
        deadline = time.monotonic() + END_RETRY_SECONDS
        try:
            await self._send(end)
        except UnavailableError as error:
            self._server.warn("a settlement failed", error)
            recently = time.monotonic() - self._server.nodes.heard_at < END_RETRY_SECONDS
            if self._answered or recently:  # otherwise the retries of a long outage would pile up
                self._transport.spawn(self._repeat(end, deadline))
        except CancelledError:
            self._transport.spawn(self._repeat(end, deadline))
            raise

    async def _send(self, command: Command) -> Decision:
        """The ID prevents a second charge, so a call that fails early is sent once more."""
        command = [*command, "ID", self._id]
        began = time.monotonic()
        try:
            reply = await self._server.call(command)
        except UnavailableError:
            if time.monotonic() - began >= min(self._server.timeout, END_RETRY_SECONDS):
                raise
            reply = await self._server.call(command)
        self._answered = True
        return read_decision(reply)

    async def _undo(self) -> None:
        """Cancel a request that will not run, but that the server may have charged."""
        with suppress(LimiterError):
            await self.settle(0, dict.fromkeys(self._ask.costs, 0))

    async def _repeat(self, end: Command, deadline: float) -> None:
        while time.monotonic() < deadline and not self._server.closed:
            with suppress(LimiterError):
                await self._send(end)
                return
            await self._transport.wait(self._transport.Event(), END_PAUSE_SECONDS)

    async def _renew(self, first: Decision) -> None:
        hint = first.reset_ms if self._ask.concurrency else first.window_ms
        assumed = min(hint or ASSUMED_LEASE_MS, ASSUMED_LEASE_MS)
        lease = None
        while True:
            await self._transport.wait(self._ended, max(lease or assumed, MIN_LEASE_MS) / RENEWALS_PER_LEASE / 1000)
            if self._ended.is_set() or self._server.closed:
                return
            try:
                renewal = await self._send(self._ask.command())
                if not renewal.allowed:
                    raise DeniedError(renewal)
                lease = None if renewal.fallback else lease or await self._find_lease(renewal) or assumed
            except LimiterError as error:
                self._server.warn("a renewal failed", error)
                lease = None

    async def _find_lease(self, renewal: Decision) -> int | None:
        """Return the shortest lease of the request's buckets, or None if the user may not read it."""
        if self._ask.name == "RL.ALLOW":
            return renewal.reset_ms if self._ask.concurrency else ID_LEASE_MS
        lease = ID_LEASE_MS
        for usage in await self._server.usage(self._ask):  # a decision names only one of the policies
            inspect: Command = ["RL.INSPECT", *self._ask.subject(), "POLICY", usage.policy]
            try:
                reply = await self._server.call(inspect)
            except AccessError:
                return None
            bucket = read_map(reply or [])
            if bucket.get("algorithm") == "concurrency":
                lease = min(lease, bucket["window_ms"])
        return lease
