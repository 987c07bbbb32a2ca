"""`ringrift doctor`: checks whether a node can work here, and prints one line per check with advice."""

from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from p2p.cli.shared_options import NodeConfOption, ProfileOption, SetOption, parse_peers_option
from ringrift_core.system.wall_clock import wall_clock

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from managers.runtime.condition import Condition
    from p2p.doctor.facts import SettingsFacts
    from ringrift_core.config.loading import LoadedSettings
    from ringrift_core.config.readers.strict_yaml import Plain
    from ringrift_core.config.schema import Settings

JSON_FORMAT = "ringrift.doctor/1"
GPU_JSON_FORMAT = "ringrift.doctor.gpu/1"
FAILED = 1  # exit code if a check fails
NO_GPU = 2  # exit code of --gpu without a usable GPU


def doctor(
    data_dir: Annotated[Path | None, typer.Option(help="Data folder (default: node.data_dir or this folder).")] = None,
    peers: Annotated[
        str | None, typer.Option(help="Other nodes to check, separated by commas (default: the setting node.peers).")
    ] = None,
    config: Annotated[Path | None, typer.Option(help="Settings file of the node (YAML).")] = None,
    node_conf: NodeConfOption = None,
    profile: ProfileOption = None,
    assignments: SetOption = None,
    gpu: Annotated[
        bool,
        typer.Option(
            "--gpu",
            help="Instead of the usual checks, measure selfplay and training speed on each GPU (at most ten minutes).",
        ),
    ] = False,
    game: Annotated[str, typer.Option(help="With --gpu: the game to play.")] = "hex8_2p",
    size: Annotated[str, typer.Option(help="With --gpu: the size of the net.")] = "small",
    as_json: Annotated[bool, typer.Option("--json", help="Print one JSON object.")] = False,
) -> None:
    """Check the machine, settings and folder of a node, running or not; prints a line per check, with advice.

    The exit code is 1 if a check fails. With --gpu it is 2 if no GPU can be used.
    """
    import json

    from managers.runtime.condition import Severity
    from p2p.cli.commands.loop import load_cli_settings
    from p2p.doctor.check_result import result_to_dict
    from p2p.doctor.diagnose import collect_facts, run_checks
    from ringrift_core.config.environment import copy_environment

    settings, sources = load_settings_or_defaults(
        lambda overrides: load_cli_settings(config, profile, assignments or [], overrides, None, node_conf), data_dir
    )
    if gpu:
        raise typer.Exit(run_gpu_benchmark(settings, sources, game, size, as_json))

    peer_addresses = None if peers is None else parse_peers_option(peers)
    findings = run_checks(collect_facts(settings, sources, peer_addresses, copy_environment(), wall_clock))
    has_failed = any(finding.severity is Severity.CRITICAL for finding in findings)
    if as_json:
        rows = [result_to_dict(finding) for finding in findings]
        typer.echo(json.dumps({"form": JSON_FORMAT, "ok": not has_failed, "findings": rows}))
    else:
        typer.echo("\n".join(format_findings(findings)))
    raise typer.Exit(FAILED if has_failed else 0)


def run_gpu_benchmark(settings: "Settings", sources: "SettingsFacts", game: str, size: str, as_json: bool) -> int:
    """Run `doctor --gpu`. Returns its exit code."""
    import asyncio
    import json
    import tempfile
    import time

    from managers.machine.gpu_probe import GpuProbe
    from managers.runtime.condition import Severity
    from p2p.doctor.check_result import result_to_dict
    from p2p.doctor.gpu.benchmark import GpuBenchmark, GpuBenchmarkPlan, count_ringrift_jobs_on_host
    from p2p.doctor.gpu.benchmark_verdicts import assess_gpu_benchmark, has_usable_gpu
    from ringrift_core.config.environment import ConfigError, visible_gpus
    from ringrift_core.config.net_sizes import normalize_size
    from ringrift_core.errors import PreconditionError
    from ringrift_core.game.config_key import ConfigKey

    if sources.trouble:
        raise ConfigError(sources.trouble)
    try:
        size = normalize_size(size)
    except ValueError as error:
        raise typer.BadParameter(str(error)) from None
    if count := count_ringrift_jobs_on_host():
        raise PreconditionError(
            f"RingRift is running {count} job{'' if count == 1 else 's'} on this machine, which would distort the "
            "measurement; pause the node: ringrift nodes pause NODE --for 15m"
        )

    plan = GpuBenchmarkPlan(game=str(ConfigKey.parse_typed(game)), size=size)
    probe = GpuProbe(time.monotonic, visible=visible_gpus(), programs=True)
    with tempfile.TemporaryDirectory(prefix="ringrift-doctor-") as folder:
        benchmark = GpuBenchmark(settings, plan, Path(folder), probe, lambda line: typer.echo(line, err=True))
        measurements = asyncio.run(benchmark.run())

    findings = assess_gpu_benchmark(measurements)
    passed = all(finding.severity is not Severity.CRITICAL for finding in findings)
    if as_json:
        rows = [result_to_dict(finding) for finding in findings]
        report = {"form": GPU_JSON_FORMAT, "ok": passed, "findings": rows, "measured": measurements.model_dump()}
        typer.echo(json.dumps(report))
    else:
        typer.echo("\n".join(format_findings(findings)))

    if not has_usable_gpu(measurements):
        return NO_GPU
    return 0 if passed else FAILED


def load_settings_or_defaults(
    load: "Callable[[dict[str, Plain]], LoadedSettings]", data_dir: Path | None
) -> "tuple[Settings, SettingsFacts]":
    """Load the settings, or the defaults if they cannot be read. Returns them with the problems found."""
    from pydantic import ValidationError

    from p2p.doctor.facts import SettingsFacts
    from ringrift_core.config.environment import ConfigError
    from ringrift_core.config.node_section import NodeSettings
    from ringrift_core.config.schema import Settings

    overrides: dict[str, Plain] = {} if data_dir is None else {"node.data_dir": str(data_dir)}
    try:
        loaded = load(overrides)
    except ConfigError as error:
        try:
            node = NodeSettings() if data_dir is None else NodeSettings(data_dir=data_dir)
        except ValidationError:  # the data folder itself is invalid, so there is nothing to check
            raise error from None
        return Settings(node=node), SettingsFacts(trouble=str(error))
    return loaded.settings, SettingsFacts(remarks=loaded.remarks)


def format_findings(findings: "Iterable[Condition]") -> list[str]:
    """Format the findings, one line each."""
    from p2p.doctor.check_result import LEVELS

    rows = list(findings)
    width = max(len(row.subject) for row in rows)
    return [
        f"{LEVELS[row.severity]:<5}{row.subject:<{width}}  {row.message}{row.remedy and f'; {row.remedy}'}"
        for row in rows
    ]
