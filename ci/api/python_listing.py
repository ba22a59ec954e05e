"""Prints the public API of the Python client, as one line for each fact that a program can depend on."""

import dataclasses
import importlib
import inspect
import pkgutil
import re
import types
import typing
from collections.abc import Callable, Iterator
from typing import Any

PACKAGE = "posthaste_client"


def alternatives(annotation: object) -> list[str]:
    """The members of a union, without the modules that define them."""
    is_union = typing.get_origin(annotation) in (typing.Union, types.UnionType)
    members = typing.get_args(annotation) if is_union else [annotation]
    return sorted(re.sub(r"\b(\w+\.)+", "", inspect.formatannotation(member)) for member in members)


def describe_function(path: str, function: Callable[..., Any]) -> Iterator[str]:
    signature = inspect.signature(function)
    verb = "resolves to" if inspect.iscoroutinefunction(function) else "returns"
    yield f"{path} {verb} {' | '.join(alternatives(signature.return_annotation))}"

    required = []
    for index, (name, parameter) in enumerate(signature.parameters.items()):
        position = "" if parameter.kind >= parameter.KEYWORD_ONLY else f" at {index}"
        yield f"{path}({name}) is {parameter.kind.description}{position}"
        if parameter.annotation is not parameter.empty:
            yield from (f"{path}({name}) accepts {member}" for member in alternatives(parameter.annotation))
        if parameter.default is parameter.empty:
            required.append(name)
        else:
            yield f"{path}({name}) defaults to {re.sub(' at 0x[0-9a-f]+', '', repr(parameter.default))}"
    yield f"{path} requires ({', '.join(required)})"


def describe_class(path: str, cls: type) -> Iterator[str]:
    yield from (f"{path} is a {base.__name__}" for base in cls.__mro__[1:] if not base.__name__.startswith("_"))
    if dataclasses.is_dataclass(cls):
        yield from (f"{path}.{field.name}: {' | '.join(alternatives(field.type))}" for field in dataclasses.fields(cls))
    for name, method in inspect.getmembers(cls, inspect.isfunction):
        if name == "__init__" or not name.startswith("_"):
            yield from describe_function(f"{path}.{name}", method)


def describe_module(path: str) -> Iterator[str]:
    yield f"{path} is a module"
    module = importlib.import_module(path)
    for name in getattr(module, "__all__", []):
        item = getattr(module, name)
        yield from describe_class(f"{path}.{name}", item) if inspect.isclass(item) else describe_function(f"{path}.{name}", item)

    for child in pkgutil.iter_modules(getattr(module, "__path__", [])):
        if not child.name.startswith("_"):
            yield from describe_module(f"{path}.{child.name}")


if __name__ == "__main__":
    for line in describe_module(PACKAGE):
        print("python", line)
