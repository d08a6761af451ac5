"""All that differs between blocking and asyncio: sending, waiting and background work.

The rest of the package is written once, as coroutines. With Blocking they never suspend, so run needs no event loop.
"""

import asyncio
import sys
import threading
from collections.abc import Coroutine
from contextlib import suppress
from typing import Any, TypeVar, cast

import redis
import redis.asyncio
import redis.asyncio.retry
import redis.retry
from redis.backoff import NoBackoff

from ._commands import Command

STALL_SECONDS = 1  # how long after the timeout a silent connection is replaced
TIMEOUT_STEPS = 10

T = TypeVar("T")


def run(coroutine: Coroutine[Any, Any, T]) -> T:
    try:
        coroutine.send(None)
    except StopIteration as stop:
        return cast(T, stop.value)
    raise AssertionError("a blocking call was suspended")


class Blocking:
    """Uses one connection for each call in progress."""

    Event = threading.Event

    def __init__(self, settings: dict[str, Any], timeout: float) -> None:
        self._redis = redis.Redis(
            **settings,
            socket_timeout=timeout,
            socket_connect_timeout=timeout,
            retry=redis.retry.Retry(NoBackoff(), 0),
            max_connections=sys.maxsize,  # a burst that exhausts the pool would fail open
        )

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

    def __init__(self, settings: dict[str, Any], timeout: float) -> None:
        self._settings = settings
        self._timeout = timeout
        self._batchers: dict[asyncio.AbstractEventLoop, Batcher] = {}
        self._tasks: set[asyncio.Task[None]] = set()  # asyncio keeps only weak references

    async def send(self, command: Command) -> Any:
        loop = asyncio.get_running_loop()
        batcher = self._batchers.get(loop)
        if batcher is None:
            batcher = Batcher(self._settings, self._timeout)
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
    """Sends the waiting calls as one pipeline. With a connection for each call, a burst would time out and pass."""

    def __init__(self, settings: dict[str, Any], timeout: float) -> None:
        no_retry = redis.asyncio.retry.Retry(NoBackoff(), 0)
        self._redis = redis.asyncio.Redis(**settings, socket_timeout=None, retry=no_retry)
        self._timeout = timeout
        self._waiting: dict[asyncio.Future[Any], Command] = {}
        self._worker: asyncio.Task[None] | None = None

    async def send(self, command: Command) -> Any:
        future = asyncio.get_running_loop().create_future()
        self._waiting[future] = command
        if self._worker is None or self._worker.done():
            self._worker = asyncio.create_task(self._work())
        try:
            reply = await within(self._timeout, future)
        finally:
            self._waiting.pop(future, None)
        if isinstance(reply, Exception):
            raise reply.with_traceback(None)  # a whole batch may share the error
        return reply

    async def _work(self) -> None:
        while batch := self._waiting:
            self._waiting = {}
            pipeline = self._redis.pipeline(transaction=False)
            for command in batch.values():
                pipeline.execute_command(*command)
            sending = asyncio.create_task(pipeline.execute(raise_on_error=False))
            try:
                replies = await within(self._timeout + STALL_SECONDS, sending)
            except Exception as error:
                replies = [error] * len(batch)
            for future, reply in zip(batch, replies, strict=True):
                if not future.done():
                    future.set_result(reply)

    async def close(self) -> None:
        if self._worker:
            await asyncio.wait([self._worker])
        await self._redis.aclose()


async def within(seconds: float, future: asyncio.Future[T]) -> T:
    """Await future, or cancel it. Time is counted in steps, so that a busy event loop does not look like an outage."""
    try:
        for _ in range(TIMEOUT_STEPS):
            await asyncio.wait([future], timeout=seconds / TIMEOUT_STEPS)
            if future.done():
                return future.result()
        raise TimeoutError(f"no reply within {seconds} s")
    finally:
        future.cancel()
