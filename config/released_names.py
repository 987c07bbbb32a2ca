"""Keeps Python names that version 0.1.0 documented importable after they moved, with a DeprecationWarning.

    from managers.event_journal import EventJournal    # is managers.events.event_journal

`managers` and `p2p` call `install()`. When a name moves again, change its row here.
"""

import sys
import warnings
from collections.abc import Callable, Sequence
from importlib import import_module
from importlib.abc import Loader, MetaPathFinder
from importlib.machinery import ModuleSpec
from types import ModuleType

MODULES = {  # modules of 0.1.0 and their present names
    "managers.circuit_breaker": "managers.runtime.circuit_breaker",
    "managers.event_journal": "managers.events.event_journal",
    "managers.feedback_loop_controller": "managers.deciders.feedback_loop_controller",
    "managers.gpu_probe": "managers.runtime.gpu_probe",
    "managers.health_check_orchestrator": "managers.cluster.health_check_orchestrator",
    "managers.job_view": "managers.report.job_view",
    "managers.launcher.local_launcher": "managers.jobs.local_launcher",
    "managers.model_rows": "managers.report.model_rows",
    "managers.node_folder": "managers.runtime.node_folder",
    "managers.node_selector": "managers.deciders.node_selector",
    "managers.ports": "managers.state.ports",
    "managers.promotion_controller": "managers.deciders.promotion_controller",
    "managers.rollback_manager": "managers.deciders.rollback_manager",
    "managers.runtime.event": "managers.events.event",
    "managers.runtime.event_router": "managers.events.event_router",
    "managers.runtime.events": "managers.events.events",
    "managers.runtime.service_events": "managers.events.service_events",
    "managers.sightings": "managers.cluster.sightings",
    "managers.signal_computer": "managers.deciders.signal_computer",
    "managers.state.durable_log": "managers.log.durable_log",
    "managers.state.local_consensus": "managers.log.local_consensus",
    "managers.state.log_files": "managers.log.log_files",
    "managers.state_manager": "managers.runtime.state_manager",
    "managers.status": "managers.report.status",
    "managers.status_records": "managers.report.status_records",
    "p2p.http.connection_limits": "p2p.net.connection_limits",
    "p2p.http.guard": "p2p.api.guard",
    "p2p.http.node_client": "p2p.net.node_client",
    "p2p.http.openapi": "p2p.api.openapi",
    "p2p.http.routes": "p2p.api.routes",
    "p2p.http.tls": "p2p.net.tls",
    "p2p.identity.credentials": "p2p.net.credentials",
    "p2p.identity.envelope": "p2p.net.envelope",
    "p2p.identity.member_keys": "p2p.net.member_keys",
    "p2p.identity.node_key": "p2p.net.node_key",
    "p2p.identity.principals": "p2p.net.principals",
    "p2p.identity.refusal": "p2p.net.refusal",
    "p2p.membership.coming": "p2p.node.joining",
    "p2p.orchestrator": "p2p.node.running",
}
NAMES = {  # names that packages of 0.1.0 exported, and the modules that define them now
    "managers.launcher": {
        "LauncherSettings": "managers.jobs.local_launcher",
        "LocalLauncher": "managers.jobs.local_launcher",
    },
    "managers.runtime": {
        "DataEventType": "managers.events.event",
        "Event": "managers.events.event",
        "GameEvent": "managers.events.event",
        "CoordinatorStats": "managers.events.event_router",
        "EventRouter": "managers.events.event_router",
        "Published": "managers.events.event_router",
        "Subscription": "managers.events.event_router",
        "EVENTS": "managers.events.events",
        "make_event": "managers.events.events",
        "Beat": "managers.runtime.service",
        "RestartBudget": "managers.runtime.service",
        "Service": "managers.runtime.service",
        "ServiceStatus": "managers.runtime.service",
        "State": "managers.runtime.service",
        "ServiceEvents": "managers.events.service_events",
        "DeadLetter": "managers.events.subscriber",
        "SubscriberStatus": "managers.events.subscriber",
        "ServiceFailedError": "managers.runtime.supervisor",
        "Supervisor": "managers.runtime.supervisor",
    },
    "managers.state": {
        "DurableLog": "managers.log.durable_log",
        "LocalConsensus": "managers.log.local_consensus",
        "LogSettings": "managers.log.local_consensus",
        "DiskFiles": "managers.log.log_files",
        "Machine": "managers.log.replica",
    },
    "p2p.node": {
        "NodeWish": "p2p.node.running",
        "run_node": "p2p.node.running",
        "log": "p2p.node.node_server",
    },
}
PACKAGES = frozenset({"managers.launcher", "p2p.http", "p2p.identity"})  # packages of 0.1.0 that no longer exist


class ReleasedNames(MetaPathFinder, Loader):
    """Finds modules by their old names, after all other finders have failed."""

    def find_spec(
        self,
        fullname: str,
        path: Sequence[str] | None,  # noqa: ARG002 - the protocol has it, as the next one
        target: ModuleType | None = None,  # noqa: ARG002
    ) -> ModuleSpec | None:
        """The spec of a module that forwards to the new one, or of an empty package around such modules."""
        if fullname not in MODULES and fullname not in PACKAGES:
            return None
        return ModuleSpec(fullname, self, is_package=fullname in PACKAGES)

    def exec_module(self, module: ModuleType) -> None:
        """Make the module forward attribute access to the new one."""
        old = module.__name__
        if old not in MODULES:
            module.__dict__["__getattr__"] = released_names(old)
            return
        new = MODULES[old]
        warnings.warn(f"{old} is now {new}", DeprecationWarning, stacklevel=2)
        found = import_module(new)
        module.__dict__["__getattr__"] = lambda name: getattr(found, name)
        module.__dict__["__dir__"] = lambda: dir(found)


def install() -> None:
    """Make the old names importable, once for the whole process."""
    if not any(isinstance(it, ReleasedNames) for it in sys.meta_path):
        sys.meta_path.append(ReleasedNames())


def released_names(package: str) -> Callable[[str], object]:
    """A `__getattr__` for a package whose names have moved into modules."""

    def find(name: str) -> object:
        module = NAMES.get(package, {}).get(name)
        if module is None:
            raise AttributeError(f"module {package!r} has no attribute {name!r}")
        warnings.warn(f"{package}.{name} is now in {module}", DeprecationWarning, stacklevel=2)
        return getattr(import_module(module), name)

    return find
