"""`ringrift net`: makes a net, describes a checkpoint, or exports it."""

import json
from dataclasses import asdict
from datetime import UTC, datetime
from pathlib import Path

import torch

from ringrift_core.config.net_sizes import NET_VERSION
from ringrift_core.errors import InvalidArgumentError, StorageError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.formats.checkpoint import load_checkpoint, save_checkpoint
from ringrift_core.nn.formats.checkpoint_metadata import CheckpointMetadata
from ringrift_core.nn.formats.export import export_net
from ringrift_core.nn.net import Net
from ringrift_core.nn.net_cost import count_parameters
from ringrift_core.nn.overflow_check import require_finite_outputs
from ringrift_core.nn.weight_transfer import adapt_net_to_game, grow_net, upgrade_net_version
from ringrift_core.players.names import EXPERT, EXPERTS, expert_net_path, net_file_path, normalize_player_name
from ringrift_core.text_normalization import normalize_keyword
from ringrift_core.training.stages import count_checkpoint_draws


def create_net_file(
    path: Path, game: str, size: str | None, seed: int, start: Path | None = None, *, version: int | None = None
) -> str:
    """Write a net with random weights, or with those of the net in `start`; refuses to overwrite a file.

    `size` defaults to that of the net in `start`, or nano. `version` defaults to the newest.
    """
    key = ConfigKey.parse(game)
    if path.exists():
        raise StorageError(f"{path} already exists; choose another name")

    torch.manual_seed(seed)
    source = None if start is None else load_checkpoint(net_file_path(start, key))
    if source is None:
        net = Net(key, normalize_keyword(size or "nano"), version or NET_VERSION)
    elif version is not None and version < source.net.arch.version:
        raise InvalidArgumentError(
            f"{start} has net version {source.net.arch.version} and cannot be converted to an older one"
        )
    else:
        net = upgrade_net_version(adapt_net_to_game(source.net, key), version or NET_VERSION)
        net = grow_net(net, normalize_keyword(size)) if size else net

    draws = 0 if source is None else count_checkpoint_draws(source.net.key, source.sha256, source.head)
    metadata = CheckpointMetadata(
        version=0,
        trained_at=datetime.now(UTC).isoformat(timespec="seconds"),
        parent=None if source is None else source.sha256,
        train={"steps": 0, "seed": seed, "draws": draws},
    )
    digest = save_checkpoint(path, net, metadata)
    weights = "random weights" if source is None else f"the weights of a net for {source.net.key}"
    count = count_parameters(str(key), net.arch.name, net.arch.version)
    return f"wrote {path}: {net.arch.name} net for {key} with {weights}, {count} parameters, sha256 {digest}"


def describe_checkpoint(path: Path, *, as_json: bool) -> str:
    """Describe a checkpoint by its metadata, as text or as JSON."""
    checkpoint = load_checkpoint(path)
    summary = {
        "config_key": str(checkpoint.net.key),
        "arch": checkpoint.net.arch.name,
        "weights": count_parameters(str(checkpoint.net.key), checkpoint.net.arch.name, checkpoint.net.arch.version),
        "net_version": checkpoint.net.arch.version,
        "sha256": checkpoint.sha256,
        **asdict(checkpoint.head),
    }
    if as_json:
        return json.dumps(summary)
    return "\n".join(f"{name:12} {value}" for name, value in summary.items())


def export_net_file(path: Path, source: Path | None, game: str | None) -> str:
    """Export the net in `source`, which must be for `game` if that is given. The default is the expert."""
    key = None if game is None else ConfigKey.parse_typed(game)
    name = EXPERT if source is None else normalize_player_name(str(source))
    if source is None or (name in EXPERTS and not source.is_file()):
        if key is None:
            raise InvalidArgumentError("choose a net with --from NET.pth, or the expert of a game with --game")
        source = expert_net_path(key, name)
    checkpoint = load_checkpoint(source, key)
    require_finite_outputs(source, checkpoint.net)
    export_net(checkpoint, path)
    net = checkpoint.net
    return f"wrote {path}: {net.arch.name} net for {net.key}, version {checkpoint.head.version}"
