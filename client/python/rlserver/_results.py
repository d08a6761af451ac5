"""What calls return and raise."""

from dataclasses import dataclass


class LimiterError(Exception):
    """The base of this package's errors."""


class InvalidError(LimiterError, ValueError):
    """An argument is wrong. The call had no effect."""


class AccessError(LimiterError):
    """The password, a permission, the TLS settings or the port is wrong."""


class UnavailableError(LimiterError):
    """The server did not answer in time. It may still have charged the request."""


@dataclass(frozen=True)
class Decision:
    """Whether a request may pass. It is true if it is allowed."""

    allowed: bool
    limit: int = 0  # the bucket's capacity
    remaining: int = 0
    wait_ms: int = 0  # until a retry can succeed, or -1 for never; if allowed, the delay of a leaky bucket
    reset_ms: int = 0  # until the bucket is full
    policy: str | None = None
    per_window: int = 0  # the policy's LIMIT
    window_ms: int = 0  # the policy's WINDOW
    fallback: bool = False  # the bucket was unreachable, so fail_open or the policy's ONERROR decided
    error: UnavailableError | None = None  # why fail_open decided
    busy: bool = False  # only in the middleware: a policy with FAIR has denied the request for now

    def __bool__(self) -> bool:
        return self.allowed


@dataclass(frozen=True)
class VisitDecision(Decision):
    """A decision for the middleware."""

    algorithm: str | None = None  # the policy's ALGO


@dataclass(frozen=True)
class Usage:
    """How much of one policy's limit a client has used."""

    policy: str
    limit: int  # includes granted, but not overage
    used: int
    remaining: int
    reset_ms: int
    granted: int
    # Only a fixed window has these four.
    start_ms: int | None = None  # in Unix time
    end_ms: int | None = None
    over: int | None = None  # the used units that are not included
    overage: int | None = None  # the policy's OVERAGE, or -1 for unlimited
    per: str | None = None  # with all: what selects the bucket besides the client, such as model=small
    price: int | None = None  # without all: the price that matches the request, if the policy counts prices


class DeniedError(LimiterError):
    """A reservation was denied, or a wait is blocked or would exceed its timeout."""

    def __init__(self, decision: Decision) -> None:
        super().__init__(decision)
        self.decision = decision

    def __str__(self) -> str:
        if self.decision.error:
            return str(self.decision.error)
        return f"over the limit of {self.decision.policy or 'the key'}"
