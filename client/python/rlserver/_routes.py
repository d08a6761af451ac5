"""The routes that a middleware leaves out."""

import re
from collections.abc import Sequence

from ._results import InvalidError

# A segment that all routers read alike: no escapes, no parameters, and not only dots.
SEGMENT = r"\.*[\w~-][\w.~-]*"
ROUTE = re.compile(rf"(?:([A-Z]+) )?(?=/)((?:/{SEGMENT}|/\*)*)(/\*\*|/?)", re.ASCII)


class Routes:
    def __init__(self, routes: Sequence[str]) -> None:
        if isinstance(routes, str):
            raise InvalidError(f"exclude must be a list of routes, got {routes!r}")
        self._patterns = [compile_route(route) for route in routes]

    def match(self, method: str, path: str) -> bool:
        return any(pattern.fullmatch(f"{method} {path}") for pattern in self._patterns)


def compile_route(route: object) -> re.Pattern[str]:
    parts = isinstance(route, str) and ROUTE.fullmatch(route)
    if not parts:
        raise InvalidError(
            f"exclude must have routes such as 'GET /health', '/jobs/*' or '/static/**', "
            f"with letters, digits and -._~ in their segments, got {route!r}"
        )
    method, path, end = parts.groups()
    segments = SEGMENT.join(map(re.escape, path.split("*")))
    rest = f"(?=/)(/{SEGMENT})*/?" if end == "/**" else end
    return re.compile(f"{method or '[A-Z]+'} {segments}{rest}", re.ASCII)
