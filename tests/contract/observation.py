"""Reduces a result to the facts that programs rely on, and compares such facts.

An observation is a flat dictionary. `fields PATH` holds the types of the fields of the objects at a path, where `[]`
stands for the items of a list. `value PATH` holds a value. Other keys, such as `status`, are compared as they are.
"""

import re
from collections import defaultdict

MISSING = "<missing>"
TYPE_NAMES = {type(None): "null", bool: "boolean", int: "integer", float: "number", str: "string", list: "array",
              dict: "object"}  # fmt: skip
# Null or empty depending on the machine and the moment, so only their presence is recorded.
VOLATILE = re.compile(
    r"(^|\.)(resources|gpu_devices|reasons|degraded|notes|waits|heard_ago_s|round_trip_s|clock_ahead_s|clock_apart_s"
    r"|recent|recent_events)$"
)


def field_types(value, volatile=()):
    """The `fields` facts of a JSON value; `volatile` adds paths to VOLATILE."""
    types = defaultdict(lambda: defaultdict(set))

    def visit(parent, name, item):
        path = f"{parent}[]" if name == "[]" else f"{parent}.{name}".lstrip(".")
        if VOLATILE.search(path) or path in volatile:
            types[parent][name].add("any")
            return
        types[parent][name].add(TYPE_NAMES[type(item)])
        visit_children(path, item)

    def visit_children(path, item):
        if isinstance(item, dict):
            for name, child in item.items():
                visit(path, name, child)
        elif isinstance(item, list):
            for child in item:
                visit(path, "[]", child)

    visit_children("", value)
    return {
        f"fields {path}".strip(): {name: "|".join(sorted(names)) for name, names in sorted(fields.items())}
        for path, fields in sorted(types.items())
    }


def select(value, path):
    """The value at a path such as `models[].sha256` or `tokens.0.node`; the path `.` is the value itself."""
    name, _, rest = path.replace("[]", ".*").lstrip(".").partition(".")
    if not name:
        return value
    if isinstance(value, dict) and name in value:
        return select(value[name], rest)
    if isinstance(value, list) and name == "*":
        return [select(item, rest) for item in value]
    if isinstance(value, list) and name.isdigit() and int(name) < len(value):
        return select(value[int(name)], rest)
    return MISSING


def compare(recorded, current):
    """Yield (fact, recorded, current) for each recorded fact that no longer holds. Additions are compatible."""
    for outcome in ("status", "exit", "raises"):
        is_subclass = outcome == "raises" and recorded.get(outcome) in current.get("caught by", ())
        if recorded.get(outcome) != current.get(outcome) and not is_subclass:
            yield outcome, recorded.get(outcome), current.get(outcome)
            return  # the other facts describe another kind of result
    for fact, expected in recorded.items():
        if fact.startswith("fields"):
            for name, types in expected.items():
                actual = current.get(fact, {}).get(name, MISSING)
                if not is_compatible_type(types, actual):
                    yield f"{fact} {name}", types, actual
        elif fact == "caught by":
            if not {*expected} <= {*current.get(fact, ())}:
                yield fact, expected, current.get(fact, MISSING)
        elif fact != "raises" and current.get(fact, MISSING) != expected:
            yield fact, expected, current.get(fact, MISSING)


def is_compatible_type(recorded, current):
    if current == MISSING:
        return False
    allowed = set(recorded.replace("number", "number|integer").split("|"))
    return recorded == "null" or set(current.split("|")) <= allowed  # null alone does not reveal a field's type


def find_problems(recorded, current):
    """A line for each recorded fact of a part that no longer holds."""
    problems = []
    for step, facts in recorded.items():
        if step not in current:
            return [*problems, f"{step}: this recorded step did not run"]
        problems += [f"{step}: {fact} was {was!r}, is {now!r}" for fact, was, now in compare(facts, current[step])]
    return problems
