"""Finds the classes of documented Python results, and their attributes; it also runs on the code of releases.

A class is public if it is documented, if a documented call returns it, or if a public class has a field of that type.
"""

import dis
import inspect
import pkgutil
import re
import sys
import typing

PACKAGES = {"config", "managers", "p2p", "ringrift", "ringrift_core"}
NOT_FOR_USERS = {"model_config", "model_post_init", "SINCE"}


def list_result_types(documented, page):
    """The attributes by MODULE:CLASS, given the documented names and the text that shows calls of their methods."""
    called = set(re.findall(r"\.(\w+)\(", page))
    pending = []
    for definition in map(pkgutil.resolve_name, documented):
        pending += [definition] if is_ours(definition) else returned_classes(definition)
    classes = set()
    while pending:
        cls = pending.pop()
        if cls not in classes:
            classes.add(cls)
            pending += member_classes(cls, called)
    return {f"{cls.__module__}:{cls.__qualname__}": attributes(cls) for cls in classes}


def attributes(cls):
    """Fields, properties, methods, and what the constructor assigns."""
    names = set()
    for base in filter(is_ours, cls.__mro__):
        names |= {*vars(base), *inspect.get_annotations(base)}
        if inspect.isfunction(constructor := vars(base).get("__init__")):
            names |= {step.argval for step in dis.get_instructions(constructor) if step.opname == "STORE_ATTR"}
    return sorted(name for name in names - NOT_FOR_USERS if not name.startswith("_"))


def member_classes(cls, called):
    for base in filter(is_ours, cls.__mro__):
        for name, annotation in inspect.get_annotations(base).items():
            if not name.startswith("_"):
                yield from annotated_classes(annotation, base.__module__)
        for name, member in vars(base).items():
            if isinstance(member, property) and not name.startswith("_"):
                yield from returned_classes(member.fget)
            elif name in called:
                yield from returned_classes(getattr(cls, name, None))


def returned_classes(function):
    if annotation := getattr(function, "__annotations__", {}).get("return"):
        yield from annotated_classes(annotation, function.__module__)


def annotated_classes(annotation, module):
    annotation = getattr(annotation, "__forward_arg__", annotation)
    if isinstance(annotation, str):
        yield from filter(is_ours, map(vars(sys.modules[module]).get, re.findall(r"\w+", annotation)))
        return
    yield from filter(is_ours, (annotation, typing.get_origin(annotation)))
    for argument in typing.get_args(annotation):
        yield from annotated_classes(argument, module)


def is_ours(value):
    return isinstance(value, type) and value.__module__.partition(".")[0] in PACKAGES
