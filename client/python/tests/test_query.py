"""The policy search allows each client one request for each value of the parameter q."""

import pytest
from werkzeug.test import Client

from rlserver import Limiter


def test_query_selects_the_bucket(build):
    site = build()
    assert site.statuses("/search?q=a", "/search?q=b", "/search?x=%&q=%61", "/search?q=c&q=d") == [200, 200, 429, 400]
    long = "x" * 60_000
    assert site.statuses(f"/search?{long}", f"/login?{long}", f"/login?{long}") == [414, 200, 429]


def test_settlement_has_the_query(build):
    site = build({"count_if": {"cost": lambda _: False}})
    assert site.statuses("/search?q=a", "/search?q=a") == [200, 200]


@pytest.mark.parametrize("value", ["é", "€"])
def test_unescaped_bytes_arrive_as_they_were_sent(build, settings, key, value):
    async def unescaped(scope, receive, send):
        await app({**scope, "query_string": query}, receive, send)

    query = f"q={value}".encode()
    limiter = Limiter(**settings)
    assert limiter.check(key, uri=f"POST /search?q={value}").allowed
    limiter.close()
    site = build()
    app = site.app
    if site.kind.endswith("asgi"):
        site.app = unescaped
        response = site.post("/search")
    else:
        response = Client(app).post("/search", environ_overrides={"QUERY_STRING": query.decode("latin-1")})
    assert response.status_code == 429


def test_new_query_lifts_no_denial_in_an_outage(build, relay, caplog):
    site = build(address=relay.address)
    assert site.statuses("/search?q=a", "/search?q=a") == [200, 429]
    relay.loading = True
    assert site.statuses("/search?q=secret", "/other?q=secret") == [429, 200]
    assert "failing open" in caplog.text
    assert "secret" not in caplog.text
