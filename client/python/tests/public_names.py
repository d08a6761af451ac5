"""Prints the package's public names and parameters, one per line. tests/packages compares them with a release's."""

import inspect
from typing import get_args, is_typeddict

import rlserver.asgi
import rlserver.wsgi


def print_parameters(name, function):
    for position, parameter in enumerate(inspect.signature(function).parameters.values()):
        if parameter.kind is parameter.VAR_KEYWORD:
            for option in get_args(parameter.annotation)[0].__annotations__:
                print(f"{name}({option})")
            continue
        if parameter.kind is not parameter.KEYWORD_ONLY:
            print(f"{name}({position}: {parameter.name})")
        if parameter.default is not parameter.empty:
            free = callable(parameter.default) or parameter.name == "timeout"  # a release may tune it
            print(f"{name}({parameter.name}={'...' if free else repr(parameter.default)})")


def print_class(name, cls):
    for base in cls.__mro__:
        print(f"{name} is {base.__name__}")
    for member in [*cls.__annotations__, *([] if is_typeddict(cls) else dir(cls))]:
        method = getattr(cls, member, None)
        if member in ("__init__", "__call__", "__bool__") or not member.startswith("_"):
            print(f"{name}.{member}")
            if inspect.isfunction(method):
                print_parameters(f"{name}.{member}", method)


for module in (rlserver, rlserver.asgi, rlserver.wsgi):
    for exported in module.__all__:
        value = getattr(module, exported)
        show = print_class if inspect.isclass(value) else print_parameters
        show(f"{module.__name__}.{exported}", value)
