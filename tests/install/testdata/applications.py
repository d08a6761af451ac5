# This continues the program of the page "Deploy to production", which defines limiter.
import os
import time
from urllib.parse import urlsplit

from redis import RedisError, Sentinel
from redis.backoff import NoBackoff
from redis.retry import Retry

# A Redis library connects as that page describes.
urls = [urlsplit("//" + node) for node in os.environ["LIMITER_NODES"].split(",")]
nodes = [(url.hostname, url.port) for url in urls]
options = dict(username=os.environ["LIMITER_USER"], password=os.environ["LIMITER_PASSWORD"], ssl=True, ssl_ca_certs="ca.crt",
               socket_timeout=0.2, socket_connect_timeout=0.2, retry=Retry(NoBackoff(), 0))
r = Sentinel(nodes, sentinel_kwargs=options, **options).master_for("rlserver")
allowed = r.execute_command("RL.CHECK", "user:42")[0]


def ask(name):
    """Returns the decisions of each client for 30 buckets, which lie on all nodes and allow one request."""
    plain = {r.execute_command("RL.ALLOW", f"plain-{name}{i}", 1, "1d")[0] for i in range(30)}
    own = {int(limiter.allow(f"own-{name}{i}", 1, "1d").allowed) for i in range(30)}
    return f"{name} {sorted(plain)} {sorted(own)}"


print("before the kill:", ask("used"))
while not os.path.exists("killed"):
    time.sleep(0.05)
try:
    r.ping()
except RedisError:
    pass  # the call that finds the connection dead may fail
print("after the kill:", ask("used"), ask("new"))
