"""The habits that make source hard to read, as far as a program can see them."""

import ast

import pytest

from tests.tidy import PACKAGES, ROOT, sources

VAGUE_NAMES = {"it", "found"}
CHECKED_TYPES = {ast.Assign, ast.Call, ast.ClassDef, ast.Expr, ast.IfExp, ast.Name, ast.arg}


def is_parallel_assignment(node):
    """Whether a statement assigns several values that could each have a line. A swap could not."""
    match node:
        case ast.Assign(targets=[ast.Tuple(elts=targets)], value=ast.Tuple() as values):
            read = {ast.unparse(part) for part in ast.walk(values)}
            return not any(ast.unparse(target) in read for target in targets)
    return False


def objection(node):
    match node:
        case ast.Expr(value=ast.IfExp() | ast.BoolOp() | ast.Await(value=ast.IfExp())):
            return "use an if statement"
        case ast.Call(func=ast.IfExp() | ast.Attribute(value=ast.IfExp())):
            return "use an if statement, or name the chosen value"
        case ast.IfExp(body=ast.IfExp()) | ast.IfExp(orelse=ast.IfExp()):
            return "use if and elif"
        case ast.Name(id=name, ctx=ast.Store()) | ast.arg(arg=name) if name in VAGUE_NAMES:
            return f"name what `{name}` holds"
    return "assign one value per statement" if is_parallel_assignment(node) else ""


def checked_nodes(text):
    """The nodes of CHECKED_TYPES, parents first. Most nodes are constants or names that are read, and are left out."""
    nodes = [ast.parse(text)]
    for node in nodes:
        kind = type(node)
        if kind is ast.Constant or (kind is ast.Name and type(node.ctx) is ast.Load):
            continue
        if kind in CHECKED_TYPES:
            yield node
        for child in vars(node).values():
            if type(child) is list:
                nodes.extend(item for item in child if isinstance(item, ast.AST))
            elif isinstance(child, ast.AST):
                nodes.append(child)


def objections(text):
    """With their line numbers. Fields are left out, because their names may be stored."""
    exempt = set()
    lines = []
    for node in checked_nodes(text):
        if isinstance(node, ast.ClassDef):
            exempt.update(member.target for member in node.body if isinstance(member, ast.AnnAssign))
        elif node not in exempt and (advice := objection(node)):
            lines.append(f"{node.lineno}: {advice}")
    return lines


def test_each_statement_does_one_thing_and_locals_say_what_they_hold():
    paths = sources(*PACKAGES, "benchmarks")
    assert [f"{path.relative_to(ROOT)}:{line}" for path in paths for line in objections(path.read_text("utf-8"))] == []


@pytest.mark.parametrize(
    ("bad", "good"),
    [
        ("failures, pending = 0, ()", "batch, self.queue = self.queue, []"),
        ("(seen.discard if healthy else seen.add)(node)", "seen.add(node if healthy else None)"),
        ("start() if idle else stop()", "action = start if idle else stop"),
        ("sign = 1 if won else 0 if drawn else -1", "sign = 1 if won else -1"),
        ("ids = [it.id for it in jobs]", "ids = [job.id for job in jobs]"),
        ("def first(found): ...", "def first(jobs): ..."),
        ("class Search:\n    found = 0", "class Search:\n    found: int = 0"),
    ],
)
def test_each_habit_is_noticed(bad, good):
    assert len(objections(bad)) == 1
    assert objections(good) == []


def test_no_module_is_named_by_a_list_of_its_contents():
    assert [path for path in sources(*PACKAGES) if {"and", "or"} & set(path.stem.split("_"))] == []
