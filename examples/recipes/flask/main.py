"""An API with a login, whose requests pass only if the policies of rlserver allow them.

Start it in this folder:

    pip install ../../../client/python flask flask-cors
    flask --app main run

GET /items answers everybody. POST /login takes {"name": "ada", "password": "..."}, and GET /me shows the user's
name and remaining requests. RLSERVER lists the nodes, separated by commas. PASSWORD is ada's password, without which
nobody can sign in. SECRET signs the cookie, and ORIGIN is the origin of your page.
"""

import os
import secrets

from flask import Flask, Request, abort, request, session
from flask.typing import ResponseReturnValue
from flask_cors import CORS

from rlserver import Decision, Limiter, decision_of
from rlserver.flask import RateLimit

NODES = os.environ.get("RLSERVER", "127.0.0.1:7379").split(",")
TIMEOUT = int(os.environ.get("LIMITER_TIMEOUT_MS", "200")) / 1000
ORIGIN = os.environ.get("ORIGIN", "http://localhost:5173")
SECRET = os.environ.get("SECRET") or secrets.token_hex()
PASSWORD = os.environ.get("PASSWORD") or secrets.token_hex()

app = Flask(__name__)
app.secret_key = SECRET
CORS(app, origins=[ORIGIN], supports_credentials=True, expose_headers=["Retry-After", "RateLimit", "RateLimit-Policy"])


@app.before_request
def answer_preflight() -> ResponseReturnValue | None:
    """Flask-CORS only adds headers. This comes before RateLimit, so that a preflight is neither charged nor denied."""
    if request.method == "OPTIONS" and "Access-Control-Request-Method" in request.headers:
        return "", 204
    return None


def identify(request: Request) -> str | None:
    return f"user:{session['name']}" if "name" in session else None


def denied(request: Request, decision: Decision) -> ResponseReturnValue:
    return {"error": "too many requests", "policy": decision.policy, "wait_ms": decision.wait_ms}, 429


RateLimit(
    app,
    Limiter(NODES, timeout=TIMEOUT),
    api_key_header="X-Api-Key",
    identify=identify,
    denied=denied,
    count_if={"failures": lambda status: status >= 400},
)


@app.get("/items")
def items() -> ResponseReturnValue:
    return ["a", "b"]


@app.post("/login")
def login() -> ResponseReturnValue:
    match request.get_json(silent=True):
        case {"name": "ada", "password": str(password)} if secrets.compare_digest(password.encode(), PASSWORD.encode()):
            session["name"] = "ada"
            return {"name": "ada"}
    abort(401)


@app.get("/me")
def me() -> ResponseReturnValue:
    if "name" not in session:
        abort(401)
    decision = decision_of(request)
    return {"name": session["name"], "remaining": decision.remaining if decision else None}
