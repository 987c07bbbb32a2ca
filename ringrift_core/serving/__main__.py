"""`python -m ringrift_core.serving DEVICE NICE [INDEX]`: a worker that handles requests for moves, many at a time.

A request on standard input is a line `NUMBER TASK BYTES`, followed by as many bytes: its JSON, or for the task `net`
the name of a game, a line end and the file of its champion. A response is a line `NUMBER STATUS BYTES`, followed by as
many bytes of JSON. Responses are sent when they are ready; the first has the number 0 and means that the worker has
started. `NUMBER cancel 0` ends that request with status 499. The process exits when its standard input closes.
"""

import io
import json
import logging
import os
import select
import sys
from collections import deque
from collections.abc import Callable, Generator
from functools import partial
from http import HTTPStatus
from pathlib import Path
from time import monotonic
from typing import BinaryIO

from pydantic import BaseModel

from ringrift_core.config.environment import disable_openmp_spinning
from ringrift_core.errors import RulesError, StorageError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.kernel_cache import KernelSet, ensure_compiled
from ringrift_core.serving.evaluator_cache import EvaluatorCache
from ringrift_core.serving.move_request import CANCEL, ResolvedMoveRequest, resolve_move_spec
from ringrift_core.serving.move_response import compute_move, describe_position
from ringrift_core.serving.position_cache import PositionCache
from ringrift_core.serving.schemas import MoveRequest, PositionRequest, UnservableRequestError
from ringrift_core.serving.search_scheduler import IDLE_S, SearchQuery, SearchResult, SearchScheduler
from ringrift_core.serving.web_game.worker_tasks import run_web_task

INTAKE_S = 0.02  # longest time spent on starting requests between two steps of the searches
READ_BYTES = 1 << 20
MESSAGE_CHARS_MAX = 1000  # error messages are truncated, because they quote what the caller has sent
STATUS_CANCELLED = 499
WARM_UP_REQUEST = MoveRequest(game="hex8_2p", plies=["P 0,0 2"], sims=2)

Response = BaseModel | bytes  # bytes: JSON
ResponseSteps = Generator[SearchQuery, SearchResult | None, Response]

logger = logging.getLogger(__name__)


class MoveWorker:
    """Handles requests; the caller limits how many are open."""

    def __init__(self, evaluators: EvaluatorCache, responses: BinaryIO, clock: Callable[[], float] = monotonic) -> None:
        self._evaluators = evaluators
        self._responses = responses
        self._clock = clock
        self._searches = SearchScheduler(clock)
        self._positions = PositionCache()
        self._received = bytearray()
        self._queued: deque[tuple[int, str, bytes]] = deque()
        self._searching: dict[int, ResponseSteps] = {}

    @property
    def is_busy(self) -> bool:
        """Whether `step` has something to do."""
        return bool(self._queued) or self._searches.is_busy

    def receive_request_bytes(self, data: bytes) -> None:
        """Buffer bytes from the server, and queue or cancel each request that is now complete."""
        self._received += data
        while (header_end := self._received.find(b"\n")) >= 0:
            number, task, size = self._received[:header_end].decode().split()
            request_end = header_end + 1 + int(size)
            if len(self._received) < request_end:
                return
            if task == CANCEL:
                self._cancel_request(int(number))
            else:
                self._queued.append((int(number), task, bytes(self._received[header_end + 1 : request_end])))
            del self._received[:request_end]

    def step(self) -> None:
        """Start some new requests, advance the searches, and send the responses that are ready."""
        deadline = self._clock() + INTAKE_S
        while self._queued and self._clock() < deadline:
            number, task, content = self._queued.popleft()
            self._run_and_respond(number, partial(self._start_request, number, task, content))
        for number, result in self._searches.step():
            steps = self._searching.pop(number)
            self._run_and_respond(number, partial(self._resume_request, number, steps, result))
        self._responses.flush()
        self._evaluators.free_old_champions(self._searches.uses_evaluator)

    def send_response(self, number: int, status: int, content: bytes) -> None:
        """Write a response; the next step flushes it."""
        self._responses.write(b"%d %d %d\n%s" % (number, status, len(content), content))

    def _cancel_request(self, number: int) -> None:
        self._queued = deque(request for request in self._queued if request[0] != number)
        self._searching.pop(number, None)
        self._searches.cancel(number)
        self._send_error(number, STATUS_CANCELLED, "the request was cancelled")

    def _start_request(self, number: int, task: str, content: bytes) -> Response | None:
        """Start a request. Return its response, or None if it has to wait for a search."""
        if task == "net":
            name, _, net = content.partition(b"\n")
            key = ConfigKey.parse(name.decode())
            return self._evaluators.load_champion(key, Path(f"canonical_{key}.pth"), net, self._searches.uses_evaluator)
        if task == "position":
            request = PositionRequest.model_validate(json.loads(content))
            return describe_position(self._positions.replay_to_position(request))
        if task == "web_game":
            return self._resume_request(number, run_web_task(content, self._evaluators), None)
        spec = ResolvedMoveRequest.model_validate(json.loads(content))  # pydantic's own parser rejects deep nesting
        game = self._positions.replay_to_position(spec.form)
        evaluator = self._evaluators.get_for_move(spec)
        return self._resume_request(number, compute_move(game, spec, evaluator, task, self._clock), None)

    def _resume_request(self, number: int, steps: ResponseSteps, result: SearchResult | None) -> Response | None:
        """Give a request its search result. Return its response, or None after queueing its next search."""
        try:
            query = steps.send(result)
        except StopIteration as stop:
            response: Response = stop.value
            return response
        self._searches.enqueue_search(number, query)
        self._searching[number] = steps
        return None

    def _run_and_respond(self, number: int, work: Callable[[], Response | None]) -> None:
        try:
            response = work()
        except UnservableRequestError as error:
            self._send_error(number, HTTPStatus.CONFLICT, str(error), error.code)
        except RulesError as error:
            self._send_error(number, HTTPStatus.BAD_REQUEST, str(error))
        except StorageError as error:
            self._send_error(number, HTTPStatus.SERVICE_UNAVAILABLE, str(error))
        except MemoryError:
            self._send_error(number, HTTPStatus.SERVICE_UNAVAILABLE, "the server does not have enough memory")
        except Exception:
            logger.exception("a request failed")
            self._send_error(number, HTTPStatus.INTERNAL_SERVER_ERROR, "internal error; see the server log for details")
        else:
            if isinstance(response, BaseModel):
                response = response.model_dump_json(by_alias=True).encode()
            if response is not None:
                self.send_response(number, HTTPStatus.OK, response)

    def _send_error(self, number: int, status: int, message: str, code: str = "") -> None:
        self.send_response(number, status, json.dumps({"message": message[:MESSAGE_CHARS_MAX], "code": code}).encode())


def warm_up(evaluators: EvaluatorCache) -> None:
    """Handle a dummy request to load the kernels, which would otherwise delay the first callers by a second."""
    worker = MoveWorker(evaluators, io.BytesIO())
    spec = resolve_move_spec(WARM_UP_REQUEST, "move", None, monotonic()).model_dump_json().encode()
    worker.receive_request_bytes(b"0 move %d\n%s" % (len(spec), spec))
    while worker.is_busy:
        worker.step()


def main() -> None:
    """Handle the requests on the standard streams."""
    device, nice, *index = sys.argv[1:]
    os.nice(int(nice))
    disable_openmp_spinning()

    # Keep standard output for the responses, and send whatever else is printed to standard error.
    responses = os.fdopen(os.dup(1), "wb")
    os.dup2(2, 1)

    ensure_compiled(KernelSet.ALL, lambda line: print(line, file=sys.stderr, flush=True))  # noqa: T201
    evaluators = EvaluatorCache(device, int(index[0]) if index else 0)
    warm_up(evaluators)
    worker = MoveWorker(evaluators, responses)
    worker.send_response(0, HTTPStatus.OK, b"{}")

    try:
        while True:
            worker.step()
            readable, _, _ = select.select([0], [], [], 0 if worker.is_busy else IDLE_S)
            if readable:
                data = os.read(0, READ_BYTES)
                if not data:
                    break
                worker.receive_request_bytes(data)
    except ConnectionError:  # the server was killed
        pass
    os._exit(0)  # without flushing responses that nobody reads


if __name__ == "__main__":
    main()
