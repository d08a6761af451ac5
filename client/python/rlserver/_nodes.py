"""Chooses the server for each call, and skips those that have failed."""

import math
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

from redis import RedisError, ResponseError

from ._addresses import Address
from ._commands import Command
from ._links import Link, UnsentError
from ._threads import in_thread, is_address, lookup
from ._transport import Asyncio, Blocking

PROBE_SECONDS = 0.5  # between the probes of a server that has failed
RANK_SECONDS = 2  # between the questions whether a server is the home
LOOKUP_SECONDS = 5  # between the lookups of a name
CHANGES = ("RL.REFUND", "RL.RESET")  # their replies may wait for the servers' disks or for Raft
CHANGE_TIMEOUT_SECONDS = 5


@dataclass(eq=False)
class Node:
    """One server, which may be a node or a gateway."""

    address: str
    link: Link
    changes: Link  # a server replies in order, so on one connection every decision would wait behind a change
    failed_at: float | None = None  # None while it answers
    next_probe: float = -math.inf
    rank: float = math.inf  # 1 for the home, and 2 for the server to ask next

    async def send(self, command: Command) -> Any:
        if command[0] not in CHANGES:
            return await self.link.send(command)
        try:
            with suppress(ResponseError):
                await self.link.send(["PING"])  # only a server that answers gets the longer timeout
        except (RedisError, OSError) as error:
            raise UnsentError(error) from None
        return await self.changes.send(command)

    async def close(self) -> None:
        await self.link.close()
        await self.changes.close()


@dataclass
class Entry:
    """One of the limiter's addresses. A name has a node for each of its last known addresses."""

    host: str
    port: int
    looked_up_at: float  # infinite for an IP address, which needs no lookup
    nodes: dict[str, Node] = field(default_factory=dict)  # by host; replaced as a whole, because threads read it
    retired: list[Node] = field(default_factory=list)  # closed at the next lookup, when their calls have ended


class Nodes:
    """Calls start the probes and lookups, so that these need no task that a fork or a new event loop would lose."""

    def __init__(
        self,
        addresses: Sequence[Address],
        connect: Callable[[str, str, int, float], Link],
        transport: Blocking | Asyncio,
        timeout: float,
    ) -> None:
        """connect gets the name for TLS, the host and the port to connect to, and a timeout."""
        self._entries = [Entry(host, port, math.inf if is_address(host) else -math.inf) for host, port in addresses]
        self._connect = connect
        self._transport = transport
        self._timeout = timeout
        self._probe_pause = max(PROBE_SECONDS, timeout)
        self._next_ranking = time.monotonic() + RANK_SECONDS  # a short script needs none
        self.heard_at = -math.inf  # when a server last answered
        for entry in self._entries:
            self._set_hosts(entry, [entry.host])

    def choose(self, command: Command, tried: Sequence[Node]) -> Node | None:
        """Return a server that answers: the home, or else one by the command's key.

        Without one, return that with the oldest failure.
        """
        nodes = [node for entry in self._entries for node in entry.nodes.values()]
        self._maintain(nodes)
        first = hash(command[1]) % len(nodes)
        untried = [node for node in nodes[first:] + nodes[:first] if node not in tried]
        return min(untried, key=lambda node: (node.failed_at or -math.inf, node.rank), default=None)

    def answered(self, node: Node) -> None:
        node.failed_at = None
        self.heard_at = time.monotonic()

    def failed(self, node: Node) -> None:
        node.failed_at = time.monotonic()

    async def close(self) -> None:
        for entry in self._entries:
            for node in [*entry.nodes.values(), *entry.retired]:
                await node.close()

    def _maintain(self, nodes: list[Node]) -> None:
        now = time.monotonic()
        for entry in self._entries:
            lost = all(node.failed_at is not None for node in entry.nodes.values())  # the name may have moved
            if now >= entry.looked_up_at + (min(self._probe_pause, LOOKUP_SECONDS) if lost else LOOKUP_SECONDS):
                entry.looked_up_at = now
                retired, entry.retired = entry.retired, []
                for node in retired:
                    self._transport.spawn(node.close())
                in_thread(self._look_up, entry)
        if len(nodes) > 1 and now >= self._next_ranking:
            self._next_ranking = now + max(RANK_SECONDS, self._timeout)
            for node in nodes:
                self._transport.spawn(self._ask_rank(node))
        for node in nodes:
            if len(nodes) > 1 and node.failed_at is not None and now >= node.next_probe:
                node.next_probe = now + self._probe_pause
                self._transport.spawn(self._probe(node))

    async def _ask_rank(self, node: Node) -> None:
        rank = 0
        if node.failed_at is None:
            with suppress(RedisError, OSError, UnsentError):
                rank = int(await node.link.send(["RL.NODE.RANK"]))
        node.rank = rank or math.inf

    async def _probe(self, node: Node) -> None:
        try:
            await node.link.send(["PING"])
        except Exception:
            self.failed(node)
        else:
            self.answered(node)

    def _look_up(self, entry: Entry) -> None:
        with suppress(OSError, UnicodeError):  # keep the known addresses
            self._set_hosts(entry, sorted(lookup(entry.host)))

    def _set_hosts(self, entry: Entry, hosts: list[str]) -> None:
        old = entry.nodes
        entry.nodes = {host: old.get(host) or self._new_node(entry, host) for host in hosts}
        entry.retired += [node for host, node in old.items() if host not in hosts]

    def _new_node(self, entry: Entry, host: str) -> Node:
        address = f"[{host}]:{entry.port}" if ":" in host else f"{host}:{entry.port}"
        link = self._connect(entry.host, host, entry.port, self._timeout)
        changes = self._connect(entry.host, host, entry.port, max(self._timeout, CHANGE_TIMEOUT_SECONDS))
        return Node(address, link, changes)
