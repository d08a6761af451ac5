"""Asks for a decision for each key on standard input. Takes a balancer's address, a login, and for TLS a CA file."""

import sys

from redis import Redis, RedisError
from redis.backoff import NoBackoff
from redis.retry import Retry

address, user, password, *ca = sys.argv[1:]
host, port = address.split(":")
tls = {"ssl": True, "ssl_ca_certs": ca[0]} if ca else {}

# Copy these lines. After a timeout, redis-py closes the connection, and the next one can reach another node:
options = dict(username=user, password=password, socket_timeout=0.2, socket_connect_timeout=0.2, **tls)
r = Redis(host, int(port), retry=Retry(NoBackoff(), 0), **options)

for key in sys.stdin:
    try:
        print("allowed", r.execute_command("RL.ALLOW", key.strip(), 10, "1d")[0], flush=True)
    except RedisError as error:
        print("error", error, flush=True)
