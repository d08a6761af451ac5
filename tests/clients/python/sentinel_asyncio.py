"""Asks for a decision for each key on standard input. Takes the nodes' comma-separated addresses and a login."""

import asyncio
import sys

from redis import RedisError
from redis.asyncio import Sentinel
from redis.asyncio.retry import Retry  # not redis.retry
from redis.backoff import NoBackoff


async def main(addresses, user, password):
    nodes = [(host, int(port)) for host, port in (address.split(":") for address in addresses.split(","))]

    # Copy these lines. They connect through Sentinel, with timeouts and without retries:
    options = dict(username=user, password=password, socket_timeout=0.2, socket_connect_timeout=0.2)
    options["retry"] = Retry(NoBackoff(), 0)
    r = Sentinel(nodes, sentinel_kwargs=options, **options).master_for("rlserver")

    while key := await asyncio.to_thread(sys.stdin.readline):
        try:
            print("allowed", (await r.execute_command("RL.ALLOW", key.strip(), 10, "1d"))[0], flush=True)
        except RedisError as error:
            print("error", error, flush=True)


asyncio.run(main(*sys.argv[1:]))
