"""Layers, dead modules, docstrings, the name `config`, and files that do not belong here."""

import ast
import re
import subprocess
import sys
import tomllib
from collections import Counter
from graphlib import TopologicalSorter
from pathlib import Path

from packaging.requirements import Requirement

from p2p.doctor.machine_checks import TORCH_MIN
from tests.tidy import PACKAGES, ROOT, imports_of, module_name, sources, statements, tracked

LAYERS = {"ringrift_core": 1, "managers": 2, "p2p": 3, "ringrift": 4, "config": 5}
FOLDER_FILES_MAX = 20
CALL = re.compile(r"[Cc]all `(\w+)`")
RULES_IMPORTS = {
    "math",
    "numba",
    "hashlib",
    "os",
    "pickle",
    "shutil",
    "platform",
    "re",
    "collections.abc",
    "contextlib",
    "pathlib",
    "dataclasses",
    "functools",
    "typing",
    "llvmlite",
    "numpy.typing",
}


def uphill(name: str, imported: set[str]) -> list[str]:
    layer = LAYERS[name.split(".", maxsplit=1)[0]]
    return [f"{name} imports {other}" for other in imported if LAYERS.get(other.split(".")[0], -1) > layer]


def test_imports_go_down_the_layers():
    """import-linter holds this too; here it is checked on the text, type-checking imports included."""
    assert [line for path in sources(*PACKAGES) for line in uphill(module_name(path), imports_of(path))] == []
    assert uphill("managers.x", {"p2p.node"}) == ["managers.x imports p2p.node"]


def test_imports_are_seen_wherever_they_are(tmp_path: Path):
    late = "import a\n\ndef f():\n    from b import c\n\nx = 1\n"
    for number, text in enumerate((late, late + "'''import d\n\n'''\n", "import a\nfrom b import (\n\nc)")):
        path = tmp_path / f"{number}.py"
        path.write_text(text)
        assert imports_of(path) == {"a", "b", "b.c"}


def test_no_files_import_each_other_in_a_cycle():
    """Also inside functions and for type checkers. A package may import its own files."""
    paths = {module_name(path): path for path in sources(*PACKAGES) if path.name != "__init__.py"}
    TopologicalSorter({name: imports_of(path) & paths.keys() for name, path in paths.items()}).prepare()


def test_folders_are_small():
    counts = Counter(path.parent for path in sources(*PACKAGES) if path.name != "__init__.py")
    assert {folder: count for folder, count in counts.items() if count > FOLDER_FILES_MAX} == {}


def test_nobody_imports_tests():
    assert [
        path for path in sources(*PACKAGES, "benchmarks") if any(n.startswith("tests") for n in imports_of(path))
    ] == []


def test_kernels_import_only_kernels():
    """Compiled code cannot use anything else, and the digest of compiled code covers only the rules and kernels."""
    for path in sources("ringrift_core"):
        if path.parent.name not in {"rules", "kernels"}:
            continue
        foreign = {
            name
            for name in imports_of(path)
            if not re.match(r"ringrift_core\.(game\.rules|[\w.]+\.kernels)\b", name)
            and not any(name == known or name.startswith(f"{known}.") for known in RULES_IMPORTS)
        }
        assert not foreign or path.name == "jit_cache.py", path
        assert all(name.startswith("ringrift_core.config.environment") for name in foreign), path


CATCH_ALL = {  # a fault of whatever kind ends there: the Supervisor, the dispatcher of events, HTTP, the state, a child
    "managers.runtime.supervisor",
    "managers.events.delivery",
    "p2p.transport.server.error_responses",
    "managers.state.reducers.apply_command",
    "managers.jobs.fork_server.__main__",
    "ringrift_core.jobs.__main__",
    "ringrift_core.play.__main__",
    "ringrift_core.serving.__main__",
    "p2p.consensus.process.main_loop",
}
EVERYTHING = {"Exception", "BaseException"}
MAY_CATCH_ALL = re.compile(r"Exception\b|except\s*:")


def swallows(handler: ast.ExceptHandler) -> bool:
    """Whether a handler takes every exception and does not end by raising."""
    named = {node.id for node in ast.walk(handler.type) if isinstance(node, ast.Name)} if handler.type else EVERYTHING
    return bool(named & EVERYTHING) and not isinstance(handler.body[-1], ast.Raise)


def handlers_of(text: str) -> list[ast.ExceptHandler]:
    """The handlers of a module that may catch everything. Other modules are not parsed, which saves time."""
    if not MAY_CATCH_ALL.search(text):
        return []
    return [node for node in statements(ast.parse(text)) if isinstance(node, ast.ExceptHandler)]


def test_whatever_comes_is_caught_in_five_places_only():
    found = {
        module_name(path) for path in sources(*PACKAGES) if any(map(swallows, handlers_of(path.read_text("utf-8"))))
    }
    assert found <= CATCH_ALL
    for clause in ("except Exception", "except (ValueError, BaseException) as error", "except"):
        assert [swallows(it) for it in handlers_of(f"try: f()\n{clause}: g()")] == [True]
    for clause in ("except ValueError: g()", "except Exception:\n g()\n raise"):
        assert [swallows(it) for it in handlers_of(f"try: f(Exception)\n{clause}")] == [False]


def test_every_module_is_used():
    """By another module or script of ours, or as the target of a console script or of `python -m`."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    started = {target.split(":")[0] for target in project["scripts"].values()} | {
        "managers.jobs.fork_server.__main__",
        "managers.jobs.slurm_job",
        "p2p.__main__",
        "p2p.backup.__main__",
        "p2p.cli.rental.rental_check",
        "p2p.cli.rental.rental_jobs",
        "p2p.consensus.__main__",
        "p2p.doctor.__main__",
        "p2p.doctor.gpu.all_reduce",
        "p2p.doctor.gpu.bare_net",
        "p2p.local_cluster.tether",
        "ringrift.pettingzoo",
        "ringrift_core.cuda.compiler",
        "ringrift_core.evaluation.book_maker",
        "ringrift_core.jobs.__main__",
        "ringrift_core.jobs.moved_training",
        "ringrift_core.kernel_cache",
        "ringrift_core.play.__main__",
        "ringrift_core.registry.__main__",
        "ringrift_core.selfplay.__main__",
        "ringrift_core.audit.reader",
        "ringrift_core.serving.__main__",
    }
    imported: set[str] = set()
    for path in (*sources(*PACKAGES, "app"), *(ROOT / "deploy").glob("*.py")):
        imported |= imports_of(path)
    modules = {module_name(path) for path in sources(*PACKAGES) if path.name != "__init__.py"}
    assert modules - imported - started == set()


def test_libraries_with_known_flaws_are_not_installed():
    """The latest versions with flaws that attackers can use; the doctor wants the same torch."""
    flawed = {"aiohttp": "3.14.2", "asyncssh": "2.23.0", "cryptography": "46.0.6", "torch": "2.9.1"}
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    wanted = {it.name: it.specifier for it in map(Requirement, project["dependencies"])}
    pinned = {it.name: it.specifier for it in map(Requirement, (ROOT / "constraints.txt").read_text().splitlines()[1:])}
    for name, version in flawed.items():
        assert version not in wanted[name], name
        assert version not in pinned[name], name
    assert f"torch>={TORCH_MIN[0]}.{TORCH_MIN[1]}" in project["dependencies"]


def test_every_package_says_what_lives_there_and_what_to_open_first():
    for path in sources(*PACKAGES):
        if path.name == "__init__.py":
            text = ast.get_docstring(ast.parse(path.read_text())) or ""
            assert len(text) > 80, path
            assert "Open first" in text or path.parent.name == "managers", path


def renamed(text: str) -> list[str]:
    """Methods that the docstring of a class says to call, and that it does not have."""
    classes = [node for node in statements(ast.parse(text)) if isinstance(node, ast.ClassDef)]
    return [
        f"{it.name}.{name}"
        for it in classes
        for name in CALL.findall(ast.get_docstring(it) or "")
        if name not in {node.name for node in it.body if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)}
    ]


def test_docstrings_name_methods_that_exist():
    texts = (path.read_text("utf-8") for path in sources(*PACKAGES))
    assert [line for text in texts if CALL.search(text) for line in renamed(text)] == []
    assert renamed("class A:\n '''Call `go` often.'''\n def went(self): ...") == ["A.go"]


def test_config_is_ours_from_a_folder_with_a_foreign_config(tmp_path: Path):
    (tmp_path / "config.py").write_text("raise ImportError('the foreign config.py was imported')\n")
    script = Path(sys.executable).parent / "ringrift"
    for command in ([str(script), "play", "--agents", "random"], [sys.executable, "-P", "-c", "import p2p.cli.main"]):
        done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr
    found = subprocess.run(
        [sys.executable, "-P", "-c", "import config; print(config.__file__)"],
        cwd=tmp_path,
        capture_output=True,
        text=True,
        check=True,
    )
    assert Path(found.stdout.strip()) == ROOT / "config" / "__init__.py"


def test_no_build_product_is_committed():
    products = {".whl", ".so", ".o", ".pyc", ".log", ".orig", ".rej", ".tmp"}
    assert [path for path in tracked() if path.suffix in products] == []
