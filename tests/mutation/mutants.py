"""Lists the mutants of a source file, and activates one in this process without changing the file."""

import ast
import gc
from collections import defaultdict
from pathlib import Path
from types import CodeType, FunctionType
from typing import NamedTuple

COMPILED_DECORATORS = ("kernel", "entry", "intrinsic", "overload")  # Numba does not run the code that we replace
# Logs are no contract, and a method without `super()` has another closure.
KEPT_CALLS = ("logger.", "super()")
OTHER_OPERATOR = {ast.Add: ast.Sub, ast.Sub: ast.Add, ast.Mult: ast.Div, ast.Div: ast.Mult}
OTHER_BOUND = {"min": "max", "max": "min"}


class Mutant(NamedTuple):
    path: Path
    function_line: int  # the first line of the function, decorators included
    node: ast.AST
    kind: str
    replacement: str

    def __str__(self):
        return f"{self.path}:{self.node.lineno}: {ast.unparse(self.node)[:90]} -> {self.replacement[:90]}"

    def source(self):
        """The mutated file, in bytes because the parser counts columns in bytes."""
        lines = self.path.read_bytes().splitlines(keepends=True)
        node = self.node
        before = [*lines[: node.lineno - 1], lines[node.lineno - 1][: node.col_offset]]
        after = [lines[node.end_lineno - 1][node.end_col_offset :], *lines[node.end_lineno :]]
        return b"".join([*before, self.replacement.encode(), *after])


def list_mutants(path):
    for function in _functions(ast.parse(path.read_bytes())):
        first_line = min(node.lineno for node in (function, *function.decorator_list))
        for node in _walk(function.body):
            for change in _changes(node):
                yield Mutant(path, first_line, *change)


def _functions(scope):
    for node in scope.body:
        if isinstance(node, ast.ClassDef):
            yield from _functions(node)
        elif isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef) and not _is_compiled(node):
            yield node


def _is_compiled(function):
    return any(ast.unparse(decorator).startswith(COMPILED_DECORATORS) for decorator in function.decorator_list)


def _walk(nodes):
    """Like `ast.walk`, without assertions and f-strings."""
    for node in nodes:
        if not isinstance(node, ast.Assert | ast.JoinedStr):
            yield node
            yield from _walk(ast.iter_child_nodes(node))


def _changes(node):
    """Yield the node to replace, the kind of change and the new text."""
    match node:
        case ast.If(test=test) | ast.While(test=test) | ast.IfExp(test=test) | ast.comprehension(ifs=[test, *_]):
            yield test, "negated condition", f"(not ({ast.unparse(test)}))"
        case ast.BoolOp(op=operator, values=operands):
            for dropped in operands:
                rest = ast.BoolOp(operator, [operand for operand in operands if operand is not dropped])
                yield node, "dropped operand", f"({ast.unparse(rest)})"
        case ast.BinOp(left=left, op=operator, right=right) if type(operator) in OTHER_OPERATOR:
            changed = ast.BinOp(left, OTHER_OPERATOR[type(operator)](), right)
            yield node, "wrong arithmetic", f"({ast.unparse(changed)})"
        case ast.Call(func=ast.Name(id=name)) if name in OTHER_BOUND:
            yield node, "wrong arithmetic", ast.unparse(node).replace(name, OTHER_BOUND[name], 1)
        case (
            ast.Expr(value=ast.Call() | ast.Await())
            | ast.Assign(targets=[ast.Attribute() | ast.Subscript()])
            | ast.AugAssign()
            | ast.Delete()
            | ast.Raise()
        ) if not any(call in ast.unparse(node) for call in KEPT_CALLS):
            yield node, "deleted statement", "pass"


class LoadedFunctions:
    """The functions of this process. Replacing their code also reaches aliases, decorators and bound methods."""

    def __init__(self):
        self._by_position = defaultdict(list)
        gc.unfreeze()  # frozen objects are not listed
        for function in gc.get_objects():
            if type(function) is FunctionType:
                self._by_position[function.__code__.co_filename, function.__code__.co_firstlineno].append(function)
        gc.freeze()

    def activate(self, mutant):
        filename = str(mutant.path.absolute())
        module = compile(mutant.source(), filename, "exec")
        codes = {code.co_qualname: code for code in _nested_code(module) if code.co_firstlineno == mutant.function_line}
        functions = self._by_position[filename, mutant.function_line]
        assert functions, f"the function of {mutant} is not loaded"
        for function in functions:
            function.__code__ = codes[function.__code__.co_qualname]


def _nested_code(code):
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield constant
            yield from _nested_code(constant)
