"""Handler of `POST /admin/export`: copies a replay window to a folder whose shards the node never merges or deletes."""

import asyncio
from collections.abc import Sequence

from aiohttp import web

from managers.files.file_ref import FileRef
from managers.files.shard_table import remove_shard, shard_path
from managers.machine.node_folder import NodeFolder
from p2p.api.node_facade import NodeFacade
from p2p.api.scheduling_records import ExportRequest, ExportResponse
from p2p.exchange.job_inputs import READY_S, JobInputFetcher
from p2p.net.errors import parse_request_body
from p2p.net.json_answer import Handlers, json_response
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.selfplay.manifest import ARRAYS_SUFFIX, MANIFEST_SUFFIX, STEM_DIGITS
from ringrift_core.storage import copy_atomic, exists, fsync_folder, make_folder

PROBLEMS_MAX = 10  # in a response
SHARD_PATTERN = "[0-9a-f]" * STEM_DIGITS + ARRAYS_SUFFIX


def shard_export_handlers(node: NodeFacade, inputs: JobInputFetcher) -> Handlers:
    """The handler, by route."""
    lock = asyncio.Lock()

    async def export(request: web.Request) -> web.Response:
        body = await parse_request_body(request, ExportRequest)
        game = str(ConfigKey(body.board_type, body.num_players))
        async with asyncio.timeout(READY_S), lock:
            window, problems = await inputs.fetch_replay_window(game)
            shards = await asyncio.to_thread(_replace_exported_shards, node.folder, game, window)
        if not window:
            problems.append(f"the cluster has counted no games of {game} yet")
        elif len(shards) < len(window):
            problems.insert(0, f"{len(window) - len(shards)} of {len(window)} shards are missing; try again")
        return json_response(
            ExportResponse(
                output_path=str(node.folder.exports(game)),
                shards=len(shards),
                games=sum(shard.games for shard in shards),
                samples=sum(shard.rows for shard in shards),
                problems=tuple(problems[:PROBLEMS_MAX]),
            )
        )

    return {"POST /admin/export": export}


def _replace_exported_shards(folder: NodeFolder, game: str, window: Sequence[FileRef]) -> list[FileRef]:
    """Copy the shards that are on this node and return them. They replace the previous export, if there are any."""
    target, exported = folder.exports(game), dict[str, FileRef]()
    make_folder(target)
    for shard in window:
        arrays = shard_path(folder, game, shard.stem)
        files = (arrays, arrays.with_suffix(MANIFEST_SUFFIX))  # the manifest last, because it marks a shard as complete
        if all(exists(target / path.name) or copy_atomic(path, target / path.name) for path in files):
            exported[shard.stem] = shard
    for path in target.glob(SHARD_PATTERN):
        if exported and path.stem not in exported:
            remove_shard(path)
    fsync_folder(target)
    return list(exported.values())
