"""Runs the doctor: all probes, one after the other, and then all checks on the facts that they found.

facts = collect_facts(settings, sources, peers, environment, now_s)
results = run_checks(facts)
"""

import ssl
from collections.abc import Callable, Mapping, Sequence

from managers.jobs.slurm_job import slurm_unavailable_reason
from managers.machine.node_folder import NodeFolder
from managers.machine.resource_monitor import explain_low_memory
from managers.runtime.condition import Condition
from p2p.auth.token_credentials import load_cluster_tokens
from p2p.doctor import machine_checks, machine_probe, node_checks, node_probes
from p2p.doctor.facts import ClockFacts, CpuCoreFacts, DoctorFacts, ListenHostAndTlsFacts, SettingsFacts
from p2p.doctor.peer_probe import probe_peers
from p2p.transport.tls.contexts import create_client_context
from ringrift_core.config.environment import ConfigError
from ringrift_core.config.schema import Settings
from ringrift_core.config.settings_patch import drop_profile_defaults, explicitly_set_values
from ringrift_core.errors import RingriftError
from ringrift_core.system.resources import usable_cores


def collect_facts(
    settings: Settings,
    sources: SettingsFacts,
    peers: Sequence[str] | None,
    environment: Mapping[str, str],
    now_s: Callable[[], float],
) -> DoctorFacts:
    """Collect the facts about this machine, a node with these settings, and other nodes.

    `peers` holds the addresses of other nodes; if it is None, those in the settings are probed. If a node is running in
    the folder, its own settings are used.
    """
    folder = settings.node.data_dir.absolute()
    paths = NodeFolder(folder)
    locks = paths.lock_folder, paths.log  # only a single node locks the log
    is_in_use = any(map(node_probes.is_folder_locked, locks))
    running_node, ahead_of_node_s = node_probes.probe_running_node(folder) if is_in_use else (None, None)
    is_responding = running_node is not None and running_node.pid is not None and not running_node.trouble
    if running_node is not None and running_node.pid is not None and is_responding:
        try:
            settings = node_probes.adopt_running_node_settings(settings, folder, running_node.pid)
        except RingriftError as error:
            if not running_node.waits:  # a node that is still joining does not serve its settings
                sources = sources.model_copy(update={"running_error": str(error)})

    listening = node_probes.probe_host_and_tls(settings).model_copy(update={"now": is_responding})
    folder_facts = machine_probe.probe_folder(folder, held=is_in_use)
    return DoctorFacts(
        settings=sources,
        clock=ClockFacts(synchronised=machine_probe.is_clock_synchronised(), ahead_of_node_s=ahead_of_node_s),
        disk=machine_probe.probe_disk(folder, settings.node.disk_floor_gb),
        cores=CpuCoreFacts(usable=usable_cores(), chosen=settings.node.cores),
        memory=machine_probe.probe_memory(explain_low_memory(settings)),
        files=machine_probe.probe_open_file_limit(),
        learner=machine_probe.probe_libraries(),
        gpus=machine_probe.probe_gpus(folder),
        slurm=slurm_unavailable_reason() if settings.uses_slurm else None,
        listening=listening,
        ports=node_probes.probe_ports(settings, None if running_node is None else running_node.pid),
        tokens=node_probes.probe_tokens(settings, environment),
        running=running_node,
        folder=folder_facts,
        peers=probe_peers(
            settings.node.peers if peers is None else peers,
            now_s,
            tls=_client_tls_context(settings, listening),
            token=_load_cluster_token(settings, environment),
            explicit=None
            if is_in_use or folder_facts.used
            else drop_profile_defaults(explicitly_set_values(settings), settings.profile),
        ),
    )


def _client_tls_context(settings: Settings, listening: ListenHostAndTlsFacts) -> ssl.SSLContext | None:
    """Create the context that verifies the peers' certificates, or return None for plain HTTP."""
    if not listening.tls:
        return None
    certificate = None if listening.tls_trouble else settings.node.tls_cert  # check_tls reports an unusable file
    return create_client_context(certificate)


def _load_cluster_token(settings: Settings, environment: Mapping[str, str]) -> str | None:
    try:
        tokens = load_cluster_tokens("node.cluster_token_file", settings.node.cluster_token_file, environment)
    except ConfigError:
        return None  # check_token reports it
    return tokens[0].reveal() if tokens else None


def run_checks(facts: DoctorFacts) -> tuple[Condition, ...]:
    """Run all checks; returns the results in the order in which a person should solve them."""
    return (
        node_checks.check_settings(facts.settings),
        *node_checks.check_settings_conflicts(facts.running, facts.peers),
        machine_checks.check_python(facts.learner),
        machine_checks.check_torch(facts.learner),
        machine_checks.check_numba_kernels(facts.learner),
        machine_checks.check_torch_can_use_gpus(facts.gpus, facts.learner),
        *machine_checks.report_cluster_gpu_use(facts.running),
        *machine_checks.check_slurm(facts.slurm),
        machine_checks.check_clock(facts.clock),
        machine_checks.check_cores(facts.cores),
        machine_checks.check_memory(facts.memory),
        machine_checks.check_open_file_limit(facts.files),
        machine_checks.check_disk(facts.disk),
        node_checks.check_state_log(facts.folder),
        node_checks.check_model_files(facts.folder),
        *(node_checks.check_port(port) for port in facts.ports),
        *(node_checks.check_token(token, facts.listening) for token in facts.tokens),
        node_checks.check_tls(facts.listening),
        node_checks.check_running_node(facts.running),
        *node_checks.check_peers(facts.peers, "" if facts.running is None else facts.running.cluster),
    )
