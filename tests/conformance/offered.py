"""Lists what the installed RingRift offers to users and their scripts, as one tree of names.

`tests.contract.record` stores the list of each release. `missing` compares two trees. An option that
takes a value ends in `=`, so that an option which becomes a flag is noticed.
"""

import importlib
import inspect
import json
import pkgutil
import re
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any

import typer

import managers
import p2p
import ringrift
import ringrift_core
from managers.events.base import DataEventType
from managers.events.catalog import EVENTS
from managers.report.node_status import StatusInputs, build_node_status
from managers.state.state_machine import StateMachine
from p2p import client
from p2p.api.openapi import build_openapi
from p2p.api.prometheus_collector import render_metrics
from p2p.cli.main import app
from p2p.cli.node import app as node_app
from ringrift_core.config.environment import VARIABLES
from ringrift_core.config.loading import load_settings
from ringrift_core.config.settings_catalog import all_settings
from tests.conformance.result_types import attributes, list_result_types

type Tree = Mapping[str, "Tree"]
PACKAGES = (ringrift_core, managers, p2p)
PAGE = Path(p2p.__file__).parents[1] / "docs" / "reference" / "python.md"
MIGRATION_GUIDE = PAGE.parents[1] / "guide" / "migration.md"  # lists the names of p2p.client
RESEARCH_GUIDE = PAGE.parents[1] / "guide" / "python.md"  # shows the package `ringrift`
GENERATED = "<!-- generated"  # before 0.4.0, that list follows this marker in PAGE
USED_BY_SCRIPTS = ("config.hosts_file:read_hosts",)  # in deploy/, which users copy and adapt
INTERNAL = (  # modules with names that the reference uses for other things
    "managers.promotion.results", "managers.deciders.learning.shadow_tournament",
    "managers.state.records.jobs", "p2p.cli", "p2p.consensus.raft.log_codec", "p2p.consensus.process.pipe_messages",
    "p2p.consensus.process.main_loop", "p2p.consensus.raft.pysyncobj_patch",
    "p2p.consensus.nonvoter.codec", "p2p.consensus.raft.messages", "p2p.exchange", "p2p.local_cluster",
    "ringrift_core.commands", "ringrift_core.game.rules", "ringrift_core.jobs.experiment_trial",
)  # fmt: skip


def offered() -> dict[str, Tree]:
    """Everything except the Python names."""
    return {
        "commands": {
            **dict(commands("ringrift", typer.main.get_command(app))),
            **dict(commands("ringrift-p2p", typer.main.get_command(node_app))),
        },
        "routes": routes(build_openapi()),
        "settings": names(all_settings()),
        "variables": names(VARIABLES),
        "events": {name: names(EVENTS[kind].model_fields) for name, kind in DataEventType.__members__.items()},
        "metrics": metrics(),
    }


def names(found: Iterable[str]) -> Tree:
    """Names without anything below them."""
    return {name: {} for name in found}


def missing(released: Tree, now: Tree, above: str = "") -> Iterator[str]:
    """Names of the released tree that the present one lacks, with the names above them."""
    for name, below in released.items():
        if name in now:
            yield from missing(below, now[name], f"{above}{name} ")
        else:
            yield above + name


# ---- commands ----


def commands(name: str, command: Any) -> Iterator[tuple[str, Tree]]:
    """Every command with its options and how many arguments it takes."""
    yield name, names(word for parameter in command.params for word in words_of(parameter))
    for word, child in getattr(command, "commands", {}).items():
        yield from commands(f"{name} {word}", child)


def words_of(parameter: Any) -> Iterator[str]:
    """How an option may be written."""
    if parameter.param_type_name == "argument":
        yield "ARGUMENTS" if parameter.nargs != 1 else "ARGUMENT"
        return
    value = "" if parameter.is_flag or parameter.count else "="
    yield from (f"{word}{value}" for word in (*parameter.opts, *parameter.secondary_opts))


# ---- HTTP ----


def routes(api: Mapping[str, Any]) -> Tree:
    """What each route takes and answers, by the names of fields."""
    schemas = api["components"]["schemas"]
    return {
        f"{verb.upper()} {path}": {
            "query": names(it["name"] for it in route["parameters"] if it["in"] == "query"),
            "body": fields(route.get("requestBody", {}), schemas),
            "answer": fields(route["responses"], schemas),
        }
        for path, verbs in api["paths"].items()
        for verb, route in verbs.items()
    }


def fields(part: Any, schemas: Mapping[str, Any], above: tuple[str, ...] = ()) -> dict[str, Tree]:
    """Names of fields with those of the objects in them, whatever the schemas are called."""
    found: dict[str, Any] = {}
    if isinstance(part, list):
        return joined(fields(it, schemas, above) for it in part)
    if not isinstance(part, dict):
        return found
    reference = part.get("$ref")
    if isinstance(reference, str):
        return {} if reference in above else fields(schemas[reference.rpartition("/")[2]], schemas, (*above, reference))
    properties = part.get("properties")
    if isinstance(properties, dict):
        found = {name: fields(it, schemas, above) for name, it in properties.items()}
    return joined((found, *(fields(it, schemas, above) for name, it in part.items() if name != "properties")))


def joined(trees: Iterable[Mapping[str, Any]]) -> dict[str, Any]:
    """All names of several trees."""
    found: dict[str, Any] = {}
    for tree in trees:
        for name, below in tree.items():
            found[name] = joined((found.get(name, {}), below))
    return found


def metrics() -> Tree:
    """Metrics of a node that has done nothing yet."""
    settings, state = load_settings(environment={}).settings, StateMachine().initial()
    text = render_metrics(build_node_status(StatusInputs(state, settings, 0.0, settings.games)), state).decode()
    return names(re.findall(r"(?m)^# TYPE (\S+)", text))


# ---- Python ----


def documented() -> dict[str, Tree]:
    """Classes and functions that the reference and the guides show, with the methods and arguments that they show."""
    page = PAGE.read_text("utf-8")
    by_hand = page.partition(GENERATED)[0]
    if MIGRATION_GUIDE.exists():
        page += MIGRATION_GUIDE.read_text("utf-8")
    code = "\n".join(re.findall(r"`[^`\n]+`|(?m:^ {4}.*$)", by_hand))
    found = {f"{client.__name__}:{name}": methods(getattr(client, name), page) for name in client.__all__}
    examples = code + RESEARCH_GUIDE.read_text("utf-8")
    found |= {f"ringrift:{name}": methods(getattr(ringrift, name), examples) for name in ringrift.__all__}
    for package in PACKAGES:
        for module in pkgutil.walk_packages(package.__path__, f"{package.__name__}."):
            if not module.name.startswith(INTERNAL) and not module.name.endswith("__main__"):
                found |= dict(shown(module.name, public(importlib.import_module(module.name)), code))
    return found


def public(module: Any) -> dict[str, Any]:
    """What a module defines, or a package exports."""
    exported = getattr(module, "__all__", ())
    return {
        name: it
        for name, it in vars(module).items()
        if name != "main"  # the examples of the reference have their own
        if callable(it) and (name in exported or getattr(it, "__module__", "") == module.__name__)
    }


def shown(module: str, there: Mapping[str, Any], code: str) -> Iterator[tuple[str, Tree]]:
    """What code uses of a module: classes by name, functions where they are called or named alone."""
    for name, it in there.items():
        after = r"\b" if isinstance(it, type) else r"[(`]"
        before = rf"(?<![\w.])(?:\w+\.)*{module.rpartition('.')[2]}\.|(?<![\w.])"
        if re.search(f"(?:{before}){name}{after}", code):
            yield f"{module}:{name}", methods(it, code)


def methods(it: Any, code: str) -> Tree:
    """Those of a class that code uses; all arguments of a function."""
    return names(part for part in parts(it) if not isinstance(it, type) or re.search(rf"\.{part}\b", code))


def results(python: Iterable[str]) -> Tree:
    """The classes of what these names return, with all their attributes."""
    pages = "".join(page.read_text("utf-8") for page in (PAGE, MIGRATION_GUIDE, RESEARCH_GUIDE))
    types = list_result_types([*python, *USED_BY_SCRIPTS], pages)
    return {name: names(members) for name, members in types.items()}


def resolved(released: Iterable[str]) -> Iterator[tuple[str, Tree]]:
    """The names that can still be imported, with their present methods and arguments."""
    for name in released:
        module, _, thing = name.partition(":")
        try:
            yield name, names(parts(getattr(importlib.import_module(module), thing)))
        except ImportError, AttributeError:
            continue


def parts(it: Any) -> Iterable[str]:
    """Attributes of a class, arguments of a function."""
    return [*dir(it), *attributes(it)] if isinstance(it, type) else inspect.signature(it).parameters


if __name__ == "__main__":
    python = documented()
    print(json.dumps({**offered(), "python": python, "results": results(python)}, indent=1, sort_keys=True))
