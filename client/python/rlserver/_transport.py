"""All that differs between blocking and asyncio: sending, waiting and background work.

The rest of the package is written once, as coroutines. With Blocking they never suspend, so run needs no event loop.
"""

import asyncio
import sys
import threading
from collections.abc import Coroutine
from contextlib import suppress
from itertools import islice
from typing import Any, TypeAlias, TypeVar, cast

import redis
import redis.asyncio
import redis.asyncio.retry
import redis.retry
from redis.backoff import NoBackoff

from ._commands import Command
from ._connection import TLS, AsyncConnection, Connection, Turns

STALL_SECONDS = 1  # how long after the timeout a silent connection is replaced
TIMEOUT_STEPS = 10
MAX_BATCH = 1000  # replies are read only after the whole batch is written

T = TypeVar("T")
Reply: TypeAlias = asyncio.Future[Any]


def run(coroutine: Coroutine[Any, Any, T]) -> T:
    try:
        coroutine.send(None)
    except StopIteration as stop:
        return cast(T, stop.value)
    raise AssertionError("a blocking call was suspended")


class Blocking:
    """Uses one connection for each call in progress."""

    Event = threading.Event

    def __init__(self, settings: dict[str, Any], tls: TLS | None, timeout: float) -> None:
        self._redis = redis.Redis(
            **settings,
            socket_timeout=timeout,
            socket_connect_timeout=timeout,
            retry=redis.retry.Retry(NoBackoff(), 0),
            max_connections=sys.maxsize,  # a burst that exhausts the pool would fail open
        )
        self._redis.connection_pool.connection_class = Connection
        self._redis.connection_pool.connection_kwargs.update(tls=tls, turns=Turns())

    async def send(self, command: Command) -> Any:
        return self._redis.execute_command(*command)

    async def wait(self, event: Any, seconds: float) -> None:
        event.wait(seconds)

    def spawn(self, work: Coroutine[Any, Any, None]) -> None:
        threading.Thread(target=run, args=[work], name="rlserver", daemon=True).start()

    async def close(self) -> None:
        self._redis.close()


class Asyncio:
    """Uses one connection for each event loop."""

    Event = asyncio.Event

    def __init__(self, settings: dict[str, Any], tls: TLS | None, timeout: float) -> None:
        self._settings = settings
        self._tls = tls
        self._timeout = timeout
        self._batchers: dict[asyncio.AbstractEventLoop, Batcher] = {}
        self._tasks: set[asyncio.Task[None]] = set()  # asyncio keeps only weak references

    async def send(self, command: Command) -> Any:
        loop = asyncio.get_running_loop()
        batcher = self._batchers.get(loop)
        if batcher is None:
            batcher = Batcher(self._settings, self._tls, self._timeout)
            running = {other: kept for other, kept in self._batchers.items() if not other.is_closed()}
            self._batchers = running | {loop: batcher}
        return await batcher.send(command)

    async def wait(self, event: Any, seconds: float) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await event.wait()

    def spawn(self, work: Coroutine[Any, Any, None]) -> None:
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def close(self) -> None:
        if batcher := self._batchers.get(asyncio.get_running_loop()):
            await batcher.close()


class Batcher:
    """Sends the waiting calls in pipelines. With a connection for each call, a burst would time out and pass.

    A call waits for its turn as long as the server answers. All calls fail if it is silent for the timeout.
    """

    def __init__(self, settings: dict[str, Any], tls: TLS | None, timeout: float) -> None:
        no_retry = redis.asyncio.retry.Retry(NoBackoff(), 0)
        self._redis = redis.asyncio.Redis(**settings, socket_timeout=None, retry=no_retry)
        self._redis.connection_pool.connection_class = AsyncConnection
        self._redis.connection_pool.connection_kwargs.update(tls=tls, heard=self._heard)
        self._timeout = timeout
        self._waiting: dict[Reply, Command] = {}
        self._worker: asyncio.Task[None] | None = None
        self._silent_steps = 0

    async def send(self, command: Command) -> Any:
        future = asyncio.get_running_loop().create_future()
        self._waiting[future] = command
        if self._worker is None or self._worker.done():
            self._worker = asyncio.create_task(self._work())
        try:
            reply = await future
        finally:
            self._waiting.pop(future, None)
        if isinstance(reply, Exception):
            raise reply.with_traceback(None)  # a whole batch may share the error
        return reply

    async def _work(self) -> None:
        while batch := list(islice(self._waiting, MAX_BATCH)):
            pipeline = self._redis.pipeline(transaction=False)
            for future in batch:
                pipeline.execute_command(*self._waiting.pop(future))
            sending = asyncio.create_task(pipeline.execute(raise_on_error=False))
            try:
                replies = await self._watch(sending, batch)
            except Exception as error:
                replies = [error] * len(batch)
            except asyncio.CancelledError:  # otherwise the calls would wait forever
                self._fail(batch, ConnectionAbortedError("the task that sends the calls was canceled"))
                raise
            finally:
                sending.cancel()
            for future, reply in zip(batch, replies, strict=True):
                if not future.done():
                    future.set_result(reply)

    async def _watch(self, sending: asyncio.Task[T], batch: list[Reply]) -> T:
        """Await sending. Time is counted in steps, so that a busy event loop does not look like an outage."""
        silence = TimeoutError(f"no reply within {self._timeout} s")
        step = self._timeout / TIMEOUT_STEPS
        self._silent_steps = 0
        while self._silent_steps < TIMEOUT_STEPS + STALL_SECONDS / step:
            await asyncio.wait([sending], timeout=step)
            if sending.done():
                return sending.result()
            self._silent_steps += 1
            if self._silent_steps % TIMEOUT_STEPS == 0:
                self._fail(batch, silence)
        raise silence

    def _heard(self) -> None:
        self._silent_steps = 0

    def _fail(self, batch: list[Reply], error: Exception) -> None:
        """End the calls of batch and all that wait."""
        for future in [*batch, *self._waiting]:
            if not future.done():
                future.set_result(error)
        self._waiting.clear()

    async def close(self) -> None:
        if self._worker:
            await asyncio.wait([self._worker])
        await self._redis.aclose()
