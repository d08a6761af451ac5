"""Threads and lookups outside asyncio's executor, which the application may fill, as by hashing passwords."""

import asyncio
import ipaddress
import socket
import threading
from collections.abc import Callable
from concurrent.futures import Future


def in_thread(work: Callable[..., None], *args: object) -> None:
    threading.Thread(target=work, args=args, name="rlserver", daemon=True).start()


def is_address(host: str) -> bool:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True


def lookup(name: str) -> list[str]:
    """Return the IP addresses of a name, the preferred one first."""
    return list(dict.fromkeys(str(found[4][0]) for found in socket.getaddrinfo(name, None, type=socket.SOCK_STREAM)))


async def lookup_in_thread(name: str) -> list[str]:
    def work() -> None:
        try:
            addresses.set_result(lookup(name))
        except Exception as error:
            addresses.set_exception(error)

    addresses: Future[list[str]] = Future()
    addresses.set_running_or_notify_cancel()  # so that it still takes a result after a timeout
    in_thread(work)
    return await asyncio.wrap_future(addresses)
