import asyncio
import sys
import time
from typing import Any

from redis.asyncio import Redis
from redis.asyncio.retry import Retry  # not redis.retry
from redis.backoff import NoBackoff


async def decide(r):
    # Allow two requests per hour. The third gets a denial, which is a reply and not an exception.
    for _ in range(3):
        print("allow", *await r.execute_command("RL.ALLOW", "user:7", 2, "1h"))
    for _ in range(3):
        print("throttle", *await r.execute_command("CL.THROTTLE", "user:8", 1, 2, 3600))
    for label, key in ("pipeline", "user:9"), ("transaction", "user:10"):
        pipe = r.pipeline(transaction=label == "transaction")
        for _ in range(3):
            pipe.execute_command("RL.ALLOW", key, 2, "1h")
        print(label, *(allowed for allowed, *_ in await pipe.execute()))


def fields(reply):
    """A map is a list of names and values in RESP2, and a dict in RESP3."""
    return reply if isinstance(reply, dict) else dict(zip(reply[::2], reply[1::2], strict=True))


async def use_policy(r, nodes):
    await r.execute_command("RL.POLICY.SET", "logins", "LIMIT", 2, "WINDOW", "1h", "ENDPOINT", "POST /login")
    policy = fields(await r.execute_command("RL.POLICY.GET", "logins"))
    print("policy", policy["limit"], policy["window"])
    _, policies = await r.execute_command("RL.POLICY.LIST")
    print("policies", *(fields(policy)["name"] for policy in policies))
    for _ in range(3):
        decision = await r.execute_command("RL.CHECK", "user:11", "ENDPOINT", "POST /login")
        print("check", *decision[:3], decision[5])

    # Poll each node until the policy has been replicated to it.
    deadline = time.monotonic() + 2
    for node in nodes:
        while (reply := await node.execute_command("RL.POLICY.GET", "logins")) is None and time.monotonic() < deadline:
            await asyncio.sleep(0.02)
        policy = fields(reply)
        print("node", policy["limit"], policy["window"])
    print("reset", await r.execute_command("RL.RESET", "user:11", "POLICY", "logins"))
    print("deleted", await r.execute_command("RL.POLICY.DEL", "logins"))


async def main(host, ports, protocol=None):
    options: dict[str, Any] = {
        "socket_timeout": 2,
        "socket_connect_timeout": 2,
        "retry": Retry(NoBackoff(), 0),  # a retry would charge the request again
    }
    if protocol:
        options["protocol"] = int(protocol)
    nodes = [Redis(host=host, port=int(port), decode_responses=True, **options) for port in ports.split(",")]
    await decide(nodes[0])
    await use_policy(nodes[0], nodes)
    for node in nodes:
        await node.aclose()


asyncio.run(main(*sys.argv[1:]))
