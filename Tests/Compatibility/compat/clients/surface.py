# SPDX-License-Identifier: Apache-2.0
"""Prints the public names, members and parameters of the package holdfast."""

import inspect
import re
from collections.abc import Callable, Iterator
from typing import Unpack, get_args, get_origin

import holdfast

PROTOCOLS: frozenset[str] = frozenset({"__init__", "__enter__", "__exit__", "__aenter__", "__aexit__"})


def describe_function(path: str, function: Callable[..., object], is_method: bool = False) -> Iterator[str]:
    yield f"{path} is {'async' if inspect.iscoroutinefunction(function) else 'sync'}"
    parameters = list(inspect.signature(function).parameters.values())
    for position, parameter in enumerate(parameters[1:] if is_method else parameters, 1):
        if get_origin(parameter.annotation) is Unpack:
            [options] = get_args(parameter.annotation)
            yield from (f"{path} keyword {name}" for name in options.__annotations__)
            yield from (f"required {path} {name}" for name in options.__required_keys__)
        elif parameter.kind in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD):
            yield f"{path} {parameter.kind.description}"
        else:
            if parameter.kind != parameter.KEYWORD_ONLY:
                yield f"{path} positional {position} {parameter.name}"
            if parameter.kind != parameter.POSITIONAL_ONLY:
                yield f"{path} keyword {parameter.name}"
            if parameter.default is parameter.empty:
                yield f"required {path} {parameter.name}"


def describe_class(path: str, subject: type) -> Iterator[str]:
    names: set[str] = set()
    for base in subject.__mro__:
        if base is not subject and (base is Exception or base.__name__ in holdfast.__all__):
            yield f"{path} extends {base.__name__}"
        if base.__module__.startswith("holdfast"):
            assigned = re.findall(r"\bself\.(\w+)(?:: [^=\n]+)? = ", inspect.getsource(base))
            names.update(vars(base), inspect.get_annotations(base), assigned)
    for name in names:
        if name in PROTOCOLS or not name.startswith("_"):
            yield f"{path}.{name}"
            if inspect.isfunction(member := getattr(subject, name, None)):
                yield from describe_function(f"{path}.{name}", member, is_method=True)


def describe_package() -> Iterator[str]:
    for name in holdfast.__all__:
        path = f"python {name}"
        value = getattr(holdfast, name)
        yield path
        if inspect.isclass(value):
            yield from describe_class(path, value)
        elif inspect.isfunction(value):
            yield from describe_function(path, value)


if __name__ == "__main__":
    print("\n".join(describe_package()))
