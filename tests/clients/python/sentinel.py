"""Asks for a decision for each key on standard input. Takes the nodes' addresses, a login, and for TLS a CA file."""

import sys

from redis import RedisError, Sentinel
from redis.backoff import NoBackoff
from redis.retry import Retry

addresses, user, password, *ca = sys.argv[1:]
nodes = [(host, int(port)) for host, port in (address.split(":") for address in addresses.split(","))]
tls = {"ssl": True, "ssl_ca_certs": ca[0]} if ca else {}

# The manual shows these lines:
options = dict(username=user, password=password, socket_timeout=0.2, socket_connect_timeout=0.2, **tls)
options["retry"] = Retry(NoBackoff(), 0)
r = Sentinel(nodes, sentinel_kwargs=options, **options).master_for("rlserver")

for key in sys.stdin:
    try:
        print("allowed", r.execute_command("RL.ALLOW", key.strip(), 10, "1d")[0], flush=True)
    except RedisError as error:
        print("error", error, flush=True)
