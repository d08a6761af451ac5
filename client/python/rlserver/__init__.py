"""Ask rlserver whether a request may pass. The middleware is in the modules asgi, wsgi, flask and django."""

from ._http import Identity, decision_of, set_cost
from ._limiter import AsyncLimiter, AsyncReservation, Limiter, Reservation
from ._results import AccessError, Decision, DeniedError, InvalidError, LimiterError, UnavailableError, Usage

__all__ = [
    "AccessError",
    "AsyncLimiter",
    "AsyncReservation",
    "Decision",
    "DeniedError",
    "Identity",
    "InvalidError",
    "Limiter",
    "LimiterError",
    "Reservation",
    "UnavailableError",
    "Usage",
    "decision_of",
    "set_cost",
]
