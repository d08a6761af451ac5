"""Calls the server, and tells an outage from a mistake."""

import logging
import math
import re
import ssl
import time
from typing import Any

from redis import exceptions

from ._commands import Ask, Command, read_decision, read_usage
from ._results import AccessError, Decision, InvalidError, LimiterError, UnavailableError, Usage
from ._transport import Asyncio, Blocking

CLOSED_WAIT_MS = 100
WARNING_PAUSE_SECONDS = 10
OLDER_SECONDS = 60  # how long newer options are left out after the server has refused one
# The first words of error replies, for which redis-py may have no class.
OUTAGE = re.compile("TRYAGAIN|CLUSTERDOWN|outcome unknown|no room|max number of clients|internal error")

log = logging.getLogger("rlserver")


class Server:
    def __init__(self, address: str, transport: Blocking | Asyncio, timeout: float, fail_open: bool) -> None:
        self.address = address
        self.transport = transport
        self.timeout = timeout
        self.fail_open = fail_open
        self.closed = False
        self._quiet_until: dict[str, float] = {}
        self._older_until = -math.inf

    async def call(self, command: Command, newer: Command | None = None) -> Any:
        """Execute command at most once, with the options in newer if the server knows them."""
        if newer and time.monotonic() >= self._older_until:
            try:
                return await self.call(command + newer)
            except InvalidError as error:
                if not str(error).startswith("unknown option"):
                    raise
                self._older_until = time.monotonic() + OLDER_SECONDS
                if "ALIAS" in newer:
                    self.warn("policies need the path's prefix until the server is 0.4.0", error)
        if self.closed:
            raise InvalidError("the limiter is closed")
        try:
            return await self.transport.send(command)
        except (exceptions.RedisError, OSError) as error:
            raise self._classify(error) from error

    async def decide(self, ask: Ask, peek: bool = False) -> Decision:
        try:
            return read_decision(await self.call(ask.command("PEEK") if peek else ask.command(), ask.newer()))
        except UnavailableError as error:
            return self.fall_back(error)

    async def usage(self, ask: Ask) -> list[Usage]:
        return read_usage(await self.call(["RL.USAGE", *ask.subject()], ask.aliases))

    async def close(self) -> None:
        self.closed = True
        await self.transport.close()

    def fall_back(self, error: UnavailableError) -> Decision:
        self.warn("failing open" if self.fail_open else "failing closed", error)
        return Decision(self.fail_open, wait_ms=0 if self.fail_open else CLOSED_WAIT_MS, fallback=True, error=error)

    def warn(self, what: str, cause: Exception) -> None:
        now = time.monotonic()
        if now >= self._quiet_until.get(what, -math.inf):
            self._quiet_until[what] = now + WARNING_PAUSE_SECONDS
            log.warning("%s: %s", what, cause)

    def _classify(self, error: Exception) -> LimiterError:
        server = f"rlserver at {self.address}"
        message = str(error)
        if isinstance(error, exceptions.AuthenticationError | exceptions.NoPermissionError):
            return AccessError(f"{server} refused the user or password: {message}")
        # The other subclasses of SSLError report a lost connection.
        if {type(error), type(error.__context__)} & {ssl.SSLError, ssl.SSLCertVerificationError}:
            return AccessError(f"TLS with {server} failed: {message}")
        if isinstance(error, exceptions.MovedError) or message.startswith("MOVED"):
            return InvalidError(f"{server} runs with --redirect: connect to a gateway instead")
        outage = isinstance(error, exceptions.TryAgainError | exceptions.ClusterDownError) or OUTAGE.match(message)
        if isinstance(error, exceptions.ResponseError) and not outage:
            return InvalidError(message)
        return UnavailableError(f"{server} is unavailable: {message}")
