"""An application that asks a limiter. Its arguments are a kind, its port, and the nodes' addresses.

The kinds wsgi and asgi use the middleware, and the kind three has a limit of its own.
"""

import json
import sys
from wsgiref.simple_server import make_server

import uvicorn

from rlserver import AsyncLimiter, Limiter, asgi, wsgi

kind, port, *addresses = sys.argv[1:]
BODY = json.dumps({"Line": "passed"}).encode()


def blocking(environ, start_response):
    start_response("200 OK", [])
    return [BODY]


async def awaiting(scope, receive, send):
    await send({"type": "http.response.start", "status": 200, "headers": []})
    await send({"type": "http.response.body", "body": BODY})


def three(environ, start_response):
    if own.allow(environ["REMOTE_ADDR"], 3, "1d").allowed:
        return blocking(environ, start_response)
    start_response("429 Too Many Requests", [])
    return []


if kind == "three":
    own = Limiter(addresses, timeout=30)
    make_server("127.0.0.1", int(port), three).serve_forever()
elif kind == "wsgi":
    limited = wsgi.RateLimitMiddleware(blocking, Limiter(addresses), api_key_header="X-Api-Key")
    make_server("127.0.0.1", int(port), limited).serve_forever()
else:
    limited = asgi.RateLimitMiddleware(awaiting, AsyncLimiter(addresses), api_key_header="X-Api-Key")
    uvicorn.run(limited, port=int(port), lifespan="off", access_log=False)
