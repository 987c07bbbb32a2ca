"""Translates `unified_loop.yaml` and `promotion_daemon.yaml` of the original AI service.

That service had hundreds of options, which varied by version, so they cannot all be listed. Several known names
identify a file, and its other unknown names are then ignored too, unless they are typos. A name is mapped only if
meaning and unit are the same. `auto_scaling` is never mapped, so that loading a file cannot spend money.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from fnmatch import fnmatchcase

from ringrift_core.config.compat.migration_report import OLD_NAMES_MIN, MigrationReport, is_typo
from ringrift_core.config.compat.retired_sections import RETIRED_SECTIONS
from ringrift_core.config.input_coercion import coerce_value
from ringrift_core.config.readers.strict_yaml import ConfigEntry
from ringrift_core.config.schema import ALIASES, CONFIGURATIONS, RETIRED_BACKENDS
from ringrift_core.config.settings_catalog import all_sections, all_settings

Leaves = Sequence[tuple[str, ConfigEntry]]  # entries with their dotted paths, which a faulty file may repeat

RENAMED = {
    "gauntlet.games_per_baseline": "evaluation.games",
    "notifications.slack_webhook": "notify.url",
    "p2p_daemon.known_peers": "node.peers",
    "promotion.min_win_rate": "promotion.heuristic_win_rate",
    "tournament.shadow_games": "evaluation.shadow_games_per_config",
    "verbose": "monitoring.debug",
}
SWITCHES = {"metrics_enabled": "node.metrics_port", "training.use_ema": "training.ema_decay"}  # false sets these to 0
SBATCH_PREFIXES = {"slurm.account": "--account=", "slurm.qos": "--qos=", "slurm.extra_sbatch_args": ""}
TARGETS = RENAMED | SWITCHES | dict.fromkeys(SBATCH_PREFIXES, "slurm.options")
# For each section that both programs have: patterns for the names that only the original service uses.
MARKERS = {
    "": "version log_dir elo_db data_manifest_db dry_run tier_calibration",
    "curriculum": "min_games_for_weight",
    "evaluation": "adaptive_interval_* baseline_models elo_k_factor full_tournament_* min_games_for_elo",
    "promotion": "confidence_level cooldown_seconds elo_threshold min_games regression_test significance_level "
    "sync_to_cluster",
    "safety": "data_quality_score_min overfit_threshold parity_failure_rate_max",
    "selfplay": "*_type_weights default_games_per_config gpu_mcts max_concurrent_workers mcts_simulations min_games_* "
    "noise_fraction temperature",
    "slurm": "*_selfplay *_tournament *_training job_dir log_dir setup_commands shared_root venv_activate",
    "training": "*_script focal_gamma hex_encoder_version m??_batch_size prefer_gpu_hosts sampling_weights swa_* "
    "use_knowledge_distill use_mixed_precision use_progressive_batch use_swa validation_split warm_start warmup_epochs",
    "monitoring": "",
    "rollback": "",
}
PLACEHOLDER = re.compile(r"\$\{(\w+)\}")


def translate_settings(leaves: Leaves, file: str, environment: Mapping[str, str]) -> tuple[Leaves, MigrationReport]:
    """Translate a file's entries to our names. Typos are passed on, so that the caller reports them."""
    markers = [path for path, entry in leaves if _is_old_format_marker(path, entry)]
    if not markers:
        return leaves, MigrationReport()

    is_original_file = len(markers) >= OLD_NAMES_MIN
    is_old = _is_original_entry if is_original_file else _is_old_format_marker
    own_leaves = [(path, entry) for path, entry in leaves if not is_old(path, entry)]
    explicit_paths = {ALIASES.get(path, path) for path, _ in own_leaves}

    # Our own names take precedence over old ones, except that an old switch that is off always applies.
    translated: dict[str, ConfigEntry] = {}
    mapped = {}
    ignored = []
    for path, entry in _expand_mapped_sections([leaf for leaf in leaves if is_old(*leaf)]):
        target = TARGETS.get(path, "")
        applies = bool(target) and (target not in explicit_paths or path in SWITCHES)
        value = _translate_entry(path, entry, translated.get(target), environment) if applies else None
        if value is None:
            ignored.append(path)
        else:
            mapped[path] = target
            translated[target] = replace(value, source=f"{entry.source} ({path})")

    own_leaves = [(path, entry) for path, entry in own_leaves if ALIASES.get(path, path) not in translated]
    # A retired section in a file of our own format gets advice on what replaces it.
    retired_sections = [] if is_original_file else [path for path in ignored if path in RETIRED_SECTIONS]
    advice = tuple(f"{section}: {RETIRED_SECTIONS[section]}" for section in retired_sections)
    return [*own_leaves, *translated.items()], MigrationReport(file, mapped, tuple(ignored), advice)


def _is_old_format_marker(path: str, entry: ConfigEntry) -> bool:
    """Whether an entry is known from the original service, and is not valid in our format."""
    if path in all_settings():
        return path == "execution_backend" and str(entry.value).lower() in RETIRED_BACKENDS
    section, _, name = path.rpartition(".")
    if path in TARGETS or path.partition(".")[0] in RETIRED_SECTIONS:
        return True
    return any(fnmatchcase(name, pattern) for pattern in MARKERS.get(section, "").split())


def _is_original_entry(path: str, entry: ConfigEntry) -> bool:
    """Whether an entry, in a file of the original service, is one of its options."""
    if _is_old_format_marker(path, entry):
        return True
    known_paths = (*all_settings(), *all_sections(), *ALIASES, *TARGETS, CONFIGURATIONS)
    return path not in known_paths and path.rpartition(".")[0] in MARKERS and not is_typo(path, known_paths)


def _expand_mapped_sections(leaves: Leaves) -> Iterator[tuple[str, ConfigEntry]]:
    """Replace each section that contains a mapped name with its entries. Other sections stay as one entry."""
    for path, entry in leaves:
        children = {f"{path}.{name}": child for name, child in (entry.below or {}).items()}
        if children.keys() & TARGETS.keys():
            yield from children.items()
        else:
            yield path, entry


def _translate_entry(
    path: str, entry: ConfigEntry, previous: ConfigEntry | None, environment: Mapping[str, str]
) -> ConfigEntry | None:
    """Convert an old entry to one for our setting, or return None if its value sets nothing.

    `previous` is what other entries have given the same setting. Slurm options are appended to it.
    """
    if TARGETS[path] == "notify.url":
        placeholder = PLACEHOLDER.fullmatch(str(entry.value))
        if placeholder:
            entry = ConfigEntry(environment.get(placeholder[1]), entry.source)
    if entry.value in (None, "", ()):
        return None
    if path in SWITCHES:
        return ConfigEntry(0, entry.source) if coerce_value(entry.value, {"type": "boolean"}) is False else None
    if path in SBATCH_PREFIXES:
        words = entry.value if isinstance(entry.value, tuple) else (entry.written or entry.value,)
        text = SBATCH_PREFIXES[path] + " ".join(map(str, words))
        # Each sbatch option must be one word: `--time 60` becomes `--time=60`, and `-p gpu` becomes `-pgpu`.
        text = re.sub(r"(?<!\S)(--[\w-]+) +(?=[^-\s])", r"\1=", text)
        text = re.sub(r"(?<!\S)(-\w) +(?=[^-\s])", r"\1", text)
        options = previous.value if previous is not None and isinstance(previous.value, tuple) else ()
        return ConfigEntry((*options, *text.split()), entry.source)
    return entry
