"""The connections of redis-py, with this package's TLS. Its own also trusts the system's authorities."""

import math
import os
import socket
import ssl
import threading
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any, NamedTuple

import redis
import redis.asyncio

from ._results import InvalidError
from ._threads import is_address, lookup_in_thread

MAX_CONNECTING = 4
ALIVE_SECONDS = 0.5  # for so long after a handshake, another one that times out is repeated
HANDSHAKE_TIMEOUTS = 5  # a TLS handshake computes on both sides, and its deadline includes waits for the GIL


class TLS:
    """Holds the context that all connections of a limiter share, because it takes long to build one."""

    def __init__(self, ca: str | None, cert: str | None, key: str | None) -> None:
        self._files = (ca, cert, key)
        self._versions: list[int] = []
        try:  # redis-py would report a bad file as an outage
            self._load()
        except OSError as error:
            raise InvalidError(f"cannot load tls_ca={ca!r}, tls_cert={cert!r}, tls_key={key!r}: {error}") from error

    def context(self) -> ssl.SSLContext:
        """Return the context, which follows renewed files."""
        with suppress(OSError):  # a renewal may be half written
            if self._read_versions() != self._versions:
                self._load()
        return self._context

    def _read_versions(self) -> list[int]:
        return [os.stat(name).st_mtime_ns for name in self._files if name]

    def _load(self) -> None:
        ca, cert, key = self._files
        versions = self._read_versions()
        context = ssl.create_default_context(cafile=ca)
        if cert or key:
            context.load_cert_chain(cert or "", key)
        self._context = context
        self._versions = versions


class Peer(NamedTuple):
    """A server with TLS."""

    tls: TLS
    name: str  # that its certificate must have


class Turns:
    """Lets few threads connect at once. The handshakes of a burst would delay each other until they time out."""

    def __init__(self) -> None:
        self._failure: Exception | None = None
        self._alive_until = -math.inf
        self._free: dict[int, threading.Semaphore] = {}  # by process, because a fork copies no thread that has a turn

    def take(self, connect: Callable[[], None]) -> None:
        """Call connect. If another attempt fails meanwhile, raise its error, so that timeouts do not add up."""
        before = self._failure
        with self._free.setdefault(os.getpid(), threading.Semaphore(MAX_CONNECTING)):
            if self._failure and self._failure is not before:
                raise self._failure.with_traceback(None)
            try:
                self._attempt(connect)
            except Exception as error:
                self._failure = error
                raise
            self._alive_until = time.monotonic() + ALIVE_SECONDS

    def _attempt(self, connect: Callable[[], None]) -> None:
        while True:
            try:
                return connect()
            except redis.TimeoutError:
                if time.monotonic() >= self._alive_until:
                    raise


class Connection(redis.Connection):
    def __init__(self, *, peer: Peer | None, turns: Turns, **settings: Any) -> None:
        super().__init__(**settings)  # type: ignore[no-untyped-call]
        self._peer = peer
        self._turns = turns

    def connect(self) -> None:
        if not self._sock:
            self._turns.take(super().connect)

    def _connect(self) -> socket.socket:
        plain: socket.socket = super()._connect()  # type: ignore[no-untyped-call]
        if not self._peer:
            return plain
        with plain:  # the wrapper takes over its descriptor
            plain.settimeout(self.socket_timeout and self.socket_timeout * HANDSHAKE_TIMEOUTS)
            secure = self._peer.tls.context().wrap_socket(plain, server_hostname=self._peer.name)
        secure.settimeout(self.socket_timeout)
        return secure


class AsyncConnection(redis.asyncio.Connection):
    """Calls heard after each reply, also after those of the handshake."""

    def __init__(self, *, peer: Peer | None, heard: Callable[[], None], **settings: Any) -> None:
        super().__init__(**settings)
        self._peer = peer
        self._heard = heard
        self._address = self.host

    async def _connect(self) -> None:
        """The host is a name only until Nodes knows its addresses."""
        addresses = [self.host] if is_address(self.host) else await lookup_in_thread(self.host)
        for address in addresses:
            self._address = address
            try:
                await super()._connect()  # type: ignore[no-untyped-call]
                return
            except OSError as error:
                if isinstance(error, ssl.SSLError) or address == addresses[-1]:
                    raise

    def _connection_arguments(self) -> Mapping[str, Any]:
        secure = {"ssl": self._peer.tls.context(), "server_hostname": self._peer.name} if self._peer else {}
        return {**super()._connection_arguments(), "host": self._address, **secure}

    async def read_response(self, *args: Any, **options: Any) -> Any:
        try:
            return await super().read_response(*args, **options)
        finally:
            self._heard()
