"""Decides an HTTP request, for both kinds of middleware."""

import hashlib
import re
import time
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, TypedDict
from urllib.parse import quote

from ._commands import MAX_TEXT_BYTES, CheckOptions, check, refuse_unknown
from ._hold import Hold
from ._response import BAD_PATH, LONG_PATH, Response, respond
from ._results import Decision, DeniedError, InvalidError
from ._server import Server

MAX_API_KEY_BYTES = 4096
MAX_VALUE_BYTES = 256
# Routers take a dot segment for a parameter, and Starlette ignores a final line feed. The server does neither, so it
# would apply the policy of another path.
MISREAD_PATH = re.compile(rb"/\.\.?(/|$)|\n$")


class Identity(TypedDict, total=False):
    """What the application knows about a request. The default client is the visitor's address."""

    client: str | None
    tier: str | None
    attrs: Mapping[str, str | int | None]
    cost: int


@dataclass
class Admission:
    server: Server
    delay_seconds: float = 0  # of a leaky bucket
    hold: Hold | None = None  # of a concurrency limit

    async def decide(self, method: str, path: bytes, address: str, api_key: bytes, identity: Identity) -> Response:
        """path is decoded, as the router sees it. api_key is the value of a header."""
        refuse_unknown(identity, Identity)
        uri = method.upper() + " " + quote(path or b"/", safe="/:*")
        if len(uri.encode()) > MAX_TEXT_BYTES:
            return LONG_PATH
        key = re.sub(rb"(?i)^bearer([ \t]+|$)", b"", api_key).decode(errors="replace")
        options: CheckOptions = {
            "uri": uri,
            "address": bounded(address),
            "api_key": key if len(key.encode()) <= MAX_API_KEY_BYTES else None,
            "tier": bounded(identity.get("tier")),
            "attrs": {name: bounded(value) for name, value in identity.get("attrs", {}).items() if value is not None},
            "cost": identity.get("cost", 1),
        }
        asked = time.time()
        try:
            decision = await self._check(bounded(identity.get("client")), options)
        except InvalidError as error:
            if not str(error).startswith("URI"):
                raise
            return LONG_PATH if str(error).startswith("URI:") else BAD_PATH
        if decision.allowed and MISREAD_PATH.search(path):
            return BAD_PATH
        self.delay_seconds = decision.wait_ms / 1000
        return respond(decision, asked * 1000, time.time() * 1000)

    async def end(self) -> None:
        if self.hold:
            await self.hold.settle()

    async def _check(self, client: str | None, options: CheckOptions) -> Decision:
        ask = check(client or options["address"] or "-", options)
        try:
            return await self.server.decide(ask)
        except InvalidError as error:
            if str(error).startswith("ADDRESS must be"):  # all visitors without an IP address share a bucket
                return await self._check(client, {**options, "address": None})
            if not str(error).startswith("ID is required with concurrency"):
                raise
        hold = Hold(self.server, ask)
        try:
            decision = await hold.begin()
        except DeniedError as denial:
            return denial.decision
        self.hold = hold
        return decision


def bounded(value: Any) -> Any:
    """Replace a long text by its hash, so that it is limited instead of causing an error."""
    encoded = value.encode(errors="replace") if isinstance(value, str) else b""
    return hashlib.sha256(encoded).hexdigest() if len(encoded) > MAX_VALUE_BYTES else value
