"""Tells a customer that a quota is nearly used, once in each window."""

from collections.abc import Awaitable, Callable

from rlserver import AsyncLimiter


async def mail_near_quota(limiter: AsyncLimiter, customer: str, send: Callable[[str, str], Awaitable[None]]) -> None:
    for row in await limiter.usage(customer, all=True):
        if row.start_ms is None or row.end_ms is None:
            continue  # no fixed window
        seconds = (row.end_ms - row.start_ms) / 1000
        is_quota = seconds >= 23 * 3600  # the shortest day
        if is_quota and row.used >= 0.8 * row.limit:
            # A limit of one mail for this window remembers it for all processes.
            first = await limiter.allow(f"mail:{customer}:{row.policy}:{row.per}:{row.end_ms}", 1, seconds)
            if first.allowed and not first.fallback:
                await send(customer, f"You have used {row.used} of the {row.limit} units of {row.policy}.")
