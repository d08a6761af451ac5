"""Decides an HTTP request, for both kinds of middleware."""

import hashlib
import re
import time
from collections.abc import Mapping, MutableMapping
from dataclasses import dataclass, replace
from typing import Any, TypedDict
from urllib.parse import quote

from ._commands import MAX_ATTRS, MAX_TEXT_BYTES, Ask, CheckOptions, check, present, refuse_unknown
from ._hold import Hold
from ._response import BAD_REQUEST, LONG_PATH, Response, respond
from ._results import Decision, DeniedError, InvalidError
from ._server import Server

MAX_API_KEY_BYTES = 4096
MAX_VALUE_BYTES = 512
HOLDS = "rlserver.holds"  # in a scope or environ: the holds of each middleware with handler_cost
MAX_MOUNTS = 3  # a header can make a prefix of any length
# Routers take a dot segment for a parameter, and Starlette ignores a final line feed. A server before 0.4.0 does
# neither, so it would apply the policy of another path.
MISREAD_PATH = re.compile(rb"/\.\.?(/|$)|\n$")
TOKEN = re.compile(rb'[^\x00- ",;\x7f-\xff]+')


class Identity(TypedDict, total=False):
    """What the application knows about a request. The default client is the visitor's address."""

    client: str | None
    tier: str | None
    attrs: Mapping[str, str | int | None]
    cost: int
    costs: Mapping[str, int]  # by the attribute that a policy's COST names


def set_cost(request: Mapping[str, Any], cost: int | None = None, *, costs: Mapping[str, int] | None = None) -> bool:
    """Report the total costs so far of a request, which is an ASGI scope, Starlette's Request or a WSGI environ.

    The last values are charged when the response ends, and an omitted one stays as it is. The result is False if
    no middleware with handler_cost has the request, or if its response has ended.
    """
    reported = [hold.report(cost, costs) for hold in request.get(HOLDS, ())]
    return any(reported)


@dataclass(frozen=True)
class Request:
    """What a visitor sent. Paths are decoded, as the router sees them."""

    method: str
    path: bytes
    aliases: list[bytes]  # see mounted
    host: bytes
    address: str
    api_keys: list[bytes]  # the values of its header


def mounted(prefix: bytes, route: bytes) -> list[bytes]:
    """List the paths of a route that is served below prefix: with all of it, with its last segments, and without."""
    segments = [b"/" + segment for segment in prefix.split(b"/") if segment]
    route = route if route.startswith(b"/") else b"/" + route
    tails = [segments, *(segments[-count:] for count in range(1, MAX_MOUNTS + 1)), []]
    return [b"".join(tail) + route for tail in tails] if segments else []


@dataclass
class Admission:
    server: Server
    handler_cost: bool
    context: MutableMapping[str, Any]  # the scope or environ
    delay_seconds: float = 0  # of a leaky bucket
    hold: Hold | None = None  # of a concurrency limit, or for handler_cost

    async def decide(self, request: Request, identity: Identity | None) -> Response:
        refuse_unknown(identity or {}, Identity)
        response = await self._respond(request, present(identity))
        outer = self.context.get(HOLDS, ())
        if response.status:
            for hold in outer:
                hold.waive()  # the handler will not run
        elif self.handler_cost:
            self.context[HOLDS] = (*outer, self.hold)
        return replace(response, body=b"") if request.method == "HEAD" else response  # not all servers drop it

    async def end(self) -> None:
        if self.hold:
            await self.hold.settle()

    async def _respond(self, request: Request, identity: Mapping[str, Any]) -> Response:
        uri = request.method.upper() + " " + escape(request.path)
        aliases = " ".join(escape(path) for path in dict.fromkeys(request.aliases) if path != request.path)
        if max(len(uri.encode()), len(aliases)) > MAX_TEXT_BYTES:
            return LONG_PATH
        keys = {api_key(value) for value in request.api_keys}
        key = keys.pop() if keys else b""
        if keys or len(key) > MAX_API_KEY_BYTES:  # the application may use a key that the server would not see
            return BAD_REQUEST
        attrs = present(identity.get("attrs"))
        costs = present(identity.get("costs"))
        if request.host and len(attrs) + len(costs) < MAX_ATTRS - 1:  # the address is one too
            attrs.setdefault("host", host_name(request.host))
        options: CheckOptions = {
            "uri": uri,
            "address": bounded(request.address),
            "tier": bounded(identity.get("tier")),
            "attrs": {name: bounded(value) for name, value in attrs.items()},
            "costs": costs,
        }
        if "cost" in identity:
            options["cost"] = identity["cost"]
        asked = time.time()
        try:
            decision = await self._check(bounded(identity.get("client")), options, key, aliases)
        except InvalidError as error:
            if not str(error).startswith(("URI", "APIKEY ")):
                raise
            return LONG_PATH if str(error).startswith("URI:") else BAD_REQUEST
        if decision.allowed and MISREAD_PATH.search(request.path):
            return BAD_REQUEST
        self.delay_seconds = decision.wait_ms / 1000
        return respond(decision, asked * 1000, time.time() * 1000)

    async def _check(self, client: str | None, options: CheckOptions, key: bytes, aliases: str) -> Decision:
        ask = check(client or options["address"] or "-", options)
        arguments = [*ask.arguments, "APIKEY", key] if key else ask.arguments
        ask = replace(ask, arguments=arguments, aliases=["ALIAS", aliases] if aliases else [], with_algo=True)
        try:
            return await self._admit(ask)
        except InvalidError as error:
            if not str(error).startswith("ADDRESS must be"):
                raise
        # All visitors without an IP address share a bucket.
        return await self._check(client, {**options, "address": None}, key, aliases)

    async def _admit(self, ask: Ask) -> Decision:
        """Reserve only if the request needs it, because that costs another call and fails with a leaky bucket."""
        if not self.handler_cost:
            try:
                return await self.server.decide(ask)
            except InvalidError as error:
                if not str(error).startswith("ID is required with concurrency"):
                    raise
        hold = Hold(self.server, ask)
        try:
            decision = await hold.begin()
        except DeniedError as denial:
            return denial.decision
        self.hold = hold
        return decision


def escape(path: bytes) -> str:
    return quote(path or b"/", safe="/:*")


def api_key(value: bytes) -> bytes:
    """Return APIKEY for a header, in which the server looks for keys. Of a long one, only what may be a key is left."""
    key = re.sub(rb"(?i)^bearer([ \t]+|$)", b"", value)  # for a server before 0.4.0
    if len(key) <= MAX_API_KEY_BYTES:
        return key
    tokens = [token for token in dict.fromkeys(TOKEN.findall(value)) if len(token) <= MAX_API_KEY_BYTES]
    key = b" ".join(tokens)
    return tokens[1] if len(key) > MAX_API_KEY_BYTES and len(tokens) == 2 else key  # a scheme and a credential


def host_name(host: bytes) -> str:
    """Return host in lower case, without a port, a final dot or the brackets of an IPv6 address."""
    name = host[1:].partition(b"]")[0] if host.startswith(b"[") else host.partition(b":")[0]
    return name.decode(errors="replace").rstrip(".").lower()


def bounded(value: Any) -> Any:
    """Replace a long text by its hash, so that it is limited instead of causing an error."""
    encoded = value.encode(errors="replace") if isinstance(value, str) else b""
    return hashlib.sha256(encoded).hexdigest() if len(encoded) > MAX_VALUE_BYTES else value
