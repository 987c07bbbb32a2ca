"""Collects, in a separate process, the facts that require the jobs' libraries.

`python -m p2p.doctor learner` examines the libraries, `python -m p2p.doctor folder DIR held|free` a data folder. If a
broken library kills this process, or a disk hangs, the doctor lacks only these facts.
"""

import sys
from pathlib import Path

from managers.runtime.condition import Condition
from p2p.doctor.check_result import fail, warn
from p2p.doctor.facts import DataFolderFacts, LibraryFacts
from ringrift_core.config.version import full_version

FAULTS_MAX = 20
TORCH_FAILURES = (ImportError, OSError, RuntimeError, AttributeError, ValueError)  # what a broken installation raises


def main() -> int:
    """Print the facts as one JSON object."""
    subject, *arguments = sys.argv[1:]
    facts: LibraryFacts | DataFolderFacts
    if subject == "learner":
        facts = probe_libraries()
    else:
        facts = probe_data_folder(Path(arguments[0]), held=arguments[1] == "held")
    print(facts.model_dump_json())  # noqa: T201 - what the parent reads
    return 0


def probe_libraries() -> LibraryFacts:
    """The versions of Python and the libraries, as jobs would load them."""
    facts = LibraryFacts(python=sys.version_info[:3], ringrift=full_version())
    return facts.model_copy(update={**probe_torch(), **probe_numba_kernels()})


def probe_torch() -> dict[str, object]:
    """The version of torch and whether it can use a GPU, or why it cannot be imported."""
    try:
        import torch  # noqa: PLC0415 - what is tried here

        from p2p.doctor.torch_probe import probe_torch_gpu_support  # noqa: PLC0415

        return {"torch": str(torch.__version__), **probe_torch_gpu_support()}
    except TORCH_FAILURES as error:
        return {"torch_trouble": f"{type(error).__name__}: {error}"}


def probe_numba_kernels() -> dict[str, object]:
    """The version of numba and whether the kernels are compiled, or why it cannot be imported."""
    try:
        import numba  # noqa: PLC0415 - what is tried here

        from ringrift_core import kernel_cache  # noqa: PLC0415
        from ringrift_core.game.rules_digest import RULES_DIGEST  # noqa: PLC0415
    except TORCH_FAILURES as error:
        return {"numba_trouble": f"{type(error).__name__}: {error}"}
    return {
        "numba": str(numba.__version__),
        "rules_digest": RULES_DIGEST,
        "kernels_folder": str(kernel_cache.cache_folders()[0].parents[1]),
        "kernels_kept": kernel_cache.can_cache(),
        "kernels_compiled": kernel_cache.is_compiled(kernel_cache.KernelSet.ALL),
    }


def probe_data_folder(root: Path, *, held: bool) -> DataFolderFacts:
    """Examine a data folder without changing it.

    If `held` is true, another process is using the folder, so its log is not read.
    """
    from managers.audit import implausible_records as checks  # noqa: PLC0415
    from managers.machine.node_folder import NodeFolder  # noqa: PLC0415 - takes seconds to load
    from p2p.membership.repair.stored_state import read_stopped_node_state  # noqa: PLC0415
    from ringrift_core.errors import StorageError  # noqa: PLC0415

    paths = NodeFolder(root)
    facts = DataFolderFacts(used=paths.log.exists(), held=held)
    champions: dict[str, str] = {}
    if facts.used and not held:
        try:
            state, records, damaged = read_stopped_node_state(paths)
            champions = {
                game: learner.champion for game, learner in state.learners.items() if learner.champion is not None
            }
            out_of_bounds = {**checks.find_implausible_outcomes(state), **checks.find_implausible_records(state)}
            facts = facts.model_copy(update={"records": records, "damaged": damaged, "untrue": out_of_bounds})
        except (StorageError, OSError) as error:
            facts = facts.model_copy(update={"log_trouble": str(error)})

    if not paths.models.exists():
        return facts
    try:
        faults, installed = verify_model_registry(paths.models, held=held)
    except (StorageError, OSError) as error:
        advice = "repair the file or move it aside; the node will rebuild its index from the nets"
        return facts.model_copy(update={"faults": (fail("models", str(error), advice),)})

    not_installed = [
        f"{game}: the champion is {sha256[:10]}, but {installed.get(game, 'none')[:10]} is installed"
        for game, sha256 in champions.items()
        if installed.get(game) != sha256
    ]
    return facts.model_copy(update={"faults": faults, "not_installed": tuple(not_installed)})


def verify_model_registry(path: Path, *, held: bool) -> tuple[tuple[Condition, ...], dict[str, str]]:
    """Check every net of a registry. Return the faults, and the digests of the installed nets by game.

    If `held` is true, a node is using the registry, so faults that it may be about to repair are left out.
    """
    from ringrift_core.game.config_key import CONFIG_KEYS  # noqa: PLC0415
    from ringrift_core.registry.model_registry import ModelRegistry  # noqa: PLC0415
    from ringrift_core.registry.record_types import Fault  # noqa: PLC0415

    critical = {Fault.MISSING_BLOB, Fault.DAMAGED_BLOB, Fault.UNEXPECTED_CANONICAL, Fault.DAMAGED_INDEX}
    transient = {Fault.LEFTOVER, Fault.UNFINISHED_INSTALL, Fault.UNKNOWN_BLOB, Fault.MISSING_CANONICAL}
    registry = ModelRegistry(path)
    faults = []
    for finding in registry.check():
        if held and finding.fault in transient:
            continue
        report = fail if finding.fault in critical else warn
        faults.append(report("models", f"{finding.path}: {finding.fault.value}", finding.message))
    installed = {str(key): version.sha256 for key in CONFIG_KEYS if (version := registry.production(key)) is not None}
    return tuple(faults[:FAULTS_MAX]), installed


if __name__ == "__main__":
    sys.exit(main())
