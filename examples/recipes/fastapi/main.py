"""An API with a login, whose requests pass only if the policies of rlserver allow them.

Start it in this folder:

    pip install ../../../client/python fastapi itsdangerous uvicorn
    uvicorn main:app

GET /items answers everybody. POST /login takes {"name": "ada", "password": "..."}, and GET /me shows the user's
name and remaining requests. RLSERVER lists the nodes, separated by commas. PASSWORD is ada's password, without which
nobody can sign in. SECRET signs the cookie, and ORIGIN is the origin of your page.
"""

import os
import secrets
from typing import Annotated

from fastapi import Body, FastAPI, HTTPException, Request
from fastapi.middleware.cors import CORSMiddleware
from fastapi.responses import JSONResponse
from starlette.middleware.sessions import SessionMiddleware
from starlette.types import Scope

from rlserver import AsyncLimiter, Decision, decision_of
from rlserver.asgi import RateLimitMiddleware

NODES = os.environ.get("RLSERVER", "127.0.0.1:7379").split(",")
TIMEOUT = int(os.environ.get("LIMITER_TIMEOUT_MS", "200")) / 1000
ORIGIN = os.environ.get("ORIGIN", "http://localhost:5173")
SECRET = os.environ.get("SECRET") or secrets.token_hex()
PASSWORD = os.environ.get("PASSWORD") or secrets.token_hex()


def identify(scope: Scope) -> str | None:
    name = scope["session"].get("name")
    return f"user:{name}" if name else None


def denied(scope: Scope, decision: Decision) -> JSONResponse:
    return JSONResponse({"error": "too many requests", "policy": decision.policy, "wait_ms": decision.wait_ms}, 429)


app = FastAPI()
# The middleware that is added last runs first: CORS, then the session, then the limit.
app.add_middleware(
    RateLimitMiddleware,
    limiter=AsyncLimiter(NODES, timeout=TIMEOUT),
    api_key_header="X-Api-Key",
    identify=identify,
    denied=denied,
    count_if={"failures": lambda status: status >= 400},
)
app.add_middleware(SessionMiddleware, secret_key=SECRET)
app.add_middleware(
    CORSMiddleware,
    allow_origins=[ORIGIN],
    allow_credentials=True,
    allow_methods=["GET", "POST"],
    allow_headers=["X-Api-Key"],
    expose_headers=["Retry-After", "RateLimit", "RateLimit-Policy"],
)


@app.get("/items")
async def items() -> list[str]:
    return ["a", "b"]


@app.post("/login")
async def login(request: Request, name: Annotated[str, Body()], password: Annotated[str, Body()]) -> dict[str, str]:
    if name != "ada" or not secrets.compare_digest(password.encode(), PASSWORD.encode()):
        raise HTTPException(401)
    request.session["name"] = name
    return {"name": name}


@app.get("/me")
async def me(request: Request) -> dict[str, object]:
    if "name" not in request.session:
        raise HTTPException(401)
    decision = decision_of(request)
    return {"name": request.session["name"], "remaining": decision.remaining if decision else None}
