"""A MoveWorkerPool without processes, and a provider of one champion."""

import asyncio
import json

from managers.runtime.service import Service
from managers.serving.move_workers import ChampionCheckpoint
from managers.serving.play_process import WorkerHttpResponse
from p2p.api.public.moves import LoadedChampion
from ringrift_core.serving.schemas import ServedPlayer
from tests.support.builders.cluster_state import GAME, A


class FakeMoveWorkers:
    """Sends `status` and `result` after `busy_s`, and keeps the latest task with its checkpoint."""

    def __init__(self):
        self.service = Service(name="MOVES", run=lambda _beat: asyncio.Event().wait())
        self.count = 2
        self.pids = [1, 2]
        self.failures = 0
        self.open_requests = 0
        self.busy_s = 0
        self.status = 200
        self.result = {}
        self.task = None
        self.checkpoint = None

    async def request(self, _kind, content, champion=None, game=0):
        self.task = json.loads(content)
        self.checkpoint = champion
        await asyncio.sleep(self.busy_s)
        return WorkerHttpResponse(self.status, json.dumps(self.result).encode())

    async def load_champion(self, file):
        await asyncio.sleep(self.busy_s)
        player = {"name": "champion", "sha256": file.sha256, "version": 7}
        return WorkerHttpResponse(200, json.dumps(player).encode())


class OneChampion:
    """Only GAME has a champion."""

    file = ChampionCheckpoint(GAME, A, b"net")

    def get_champion_info(self, game):
        return ServedPlayer(name="champion", sha256=A, approved_by="gate") if game == GAME else None

    async def get_loaded_champion(self, game):
        return LoadedChampion(self.get_champion_info(game), self.file) if game == GAME else None
