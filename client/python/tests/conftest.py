"""go test ./tests/packages starts the server, and runs these tests with the installed package."""

import math
import os
import queue
import re
import socket
import socketserver
import threading
import time
import uuid
from contextlib import ExitStack, contextmanager
from functools import partial
from select import select

import pytest
from anyio.from_thread import start_blocking_portal
from sites import KINDS, Site

from rlserver import AsyncLimiter, Limiter


class Awaited:
    """Gives an AsyncLimiter or its reservation the blocking interface, so that one test covers both."""

    def __init__(self, portal, target):
        self.portal = portal
        self.target = target

    def __getattr__(self, name):
        found = getattr(self.target, name)
        return (lambda *args, **more: self.portal.call(partial(found, *args, **more))) if callable(found) else found

    def reserve(self, *args, **more):
        return Awaited(self.portal, self.target.reserve(*args, **more))

    def __enter__(self):
        return Awaited(self.portal, self.__aenter__())

    def __exit__(self, *error):
        return self.__aexit__(*error)


@pytest.fixture
def settings():
    return {"address": os.environ["RLSERVER"], "password": "app-password", "timeout": 10}


@pytest.fixture(params=[Limiter, AsyncLimiter])
def connect(request, settings):
    def connect(**options):
        limiter = request.param(**settings | options)
        limiters.append(limiter if request.param is Limiter else Awaited(portal, limiter))
        return limiters[-1]

    limiters = []
    with start_blocking_portal() as portal:
        yield connect
        for limiter in limiters:
            limiter.close()


@pytest.fixture
def key():
    return uuid.uuid4().hex


@pytest.fixture(params=KINDS)
def build(request, settings, who):
    """Builds a site with one middleware for each of layers. By default, the client is key with the tier py."""

    def build(*layers, handler=lambda _: 200, **connection):
        layers = [who("py") | options for options in layers or [{}]]
        site = Site(request.param, portal, settings | connection, handler, layers)
        sites.callback(site.close)
        return site

    with start_blocking_portal() as portal, ExitStack() as sites:
        yield build


@pytest.fixture
def who(key):
    """Returns the option that identifies each request as key."""
    return lambda tier, **more: {"identify": lambda _: {"client": key, "tier": tier, **more}}


@pytest.fixture
def spent(settings, key):
    def spent(tier="py"):
        usages = limiter.usage(key, tier=tier, endpoint="POST /guess")
        return {usage.policy.removeprefix("py-"): usage.used for usage in usages}

    limiter = Limiter(**settings)
    yield spent
    limiter.close()


class Relay(socketserver.BaseRequestHandler):
    """Each command gets the next fault: "lose" it, "drop" its reply and hang up, or "mute" the connection.

    "hold" stops the connection until the event released is set. While the relay is loading,
    it refuses decisions and probes with LOADING. It replies to RL.NODE.RANK with its rank, if it has one.
    """

    def handle(self):
        fault = None
        self.server.connections += 1
        with socket.create_connection(self.server.upstream.split(":")) as upstream:
            while data := (source := select([self.request, upstream], [], [])[0][0]).recv(65536):
                if self.server.loading and (refused := re.findall(rb"RL\.|PING", data)):
                    self.reply(b"-LOADING rlserver is starting\r\n" * len(refused))
                    continue
                if self.server.rank:
                    echo = b"*2\r\n$4\r\nECHO\r\n$1\r\n%d" % self.server.rank
                    data = data.replace(b"*1\r\n$12\r\nRL.NODE.RANK", echo)
                if re.search(rb"RL\.(?!NODE)", data) and source is self.request:
                    self.server.sent.put(data)
                    if self.server.faults and not fault:
                        fault = self.server.faults.pop(0)
                if fault == ("drop" if source is upstream else "lose"):
                    return
                if fault == "hold":
                    self.server.released.wait()
                if source is self.request:
                    upstream.sendall(data)
                elif fault != "mute":
                    self.reply(data)

    def reply(self, data):
        for start in range(0, len(data), 500):
            self.request.sendall(data[start : start + 500])
            time.sleep(500 / self.server.bytes_per_second)


@contextmanager
def relay_on(host, port=0, upstream="RLSERVER"):
    with socketserver.ThreadingTCPServer((host, port), Relay) as server:
        server.daemon_threads = True
        server.upstream = os.environ[upstream]
        server.address = f"{host}:{server.server_address[1]}"
        server.faults = []
        server.loading = False
        server.rank = 0
        server.released = threading.Event()
        server.connections = 0
        server.bytes_per_second = math.inf
        server.sent = queue.Queue()
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        yield server
        server.shutdown()


@pytest.fixture
def relays():
    with ExitStack() as stack:
        yield lambda *args: stack.enter_context(relay_on(*args))


@pytest.fixture
def relay(relays):
    return relays("127.0.0.1")
