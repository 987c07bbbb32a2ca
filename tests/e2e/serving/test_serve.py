"""`ringrift serve` as a process: its guide's programs, its guards, new champions, and its end."""

import asyncio
import functools
import hashlib
import http.client
import http.server
import re
import shutil
import subprocess
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from typing import get_args

import pytest
from pydantic import BaseModel

from benchmarks.serve_process import ServeProcess
from ringrift_core.game.config_key import CONFIG_KEYS, ConfigKey
from ringrift_core.play.schemas import BoardShape, LegalPly
from ringrift_core.players.difficulty_levels import LevelName
from ringrift_core.players.names import expert_net_path
from ringrift_core.serving import schemas
from tests.browser.chromium import chromium, program
from tests.deploy.test_services import HARDENED, complaints
from tests.property import SCALE
from tests.support.nodes.forked_serve import ForkedServeProcess
from tests.support.system.skips import NPM_TOOLS, skip_missing
from tests.tidy import ROOT

GUIDE = (ROOT / "docs/guide/serve.md").read_text()
CLIENT = ROOT / "deploy/client"
TSC = Path(sys.executable).parent / "typescript/node_modules/typescript/bin/tsc"
GAMES = list(map(str, CONFIG_KEYS)) if SCALE > 1 else ["square8_2p", "hex8_4p"]
TOKEN = "a-token-of-a-test-0001"
KNOWN = {"Authorization": f"Bearer {TOKEN}"}
MOVE = {"game": "hex8_2p", "sims": 2}


def printed(language: str) -> str:
    (text,) = re.findall(rf"```{language}\n(.*?)```", GUIDE, re.DOTALL)
    assert len(text.splitlines()) <= 30
    return text


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("champions")


@pytest.fixture(scope="module")
def server(folder: Path) -> Iterator[ServeProcess]:
    with ForkedServeProcess("--workers", "1", "--follow", str(folder), "--allow-origin", "*") as running:
        yield running


@pytest.fixture(scope="module")
def compiled(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A folder with the client, the page and the guide's program, compiled with all checks."""
    if not TSC.exists() or shutil.which("node") is None:
        skip_missing("TypeScript", NPM_TOOLS)
    folder = shutil.copytree(CLIENT, tmp_path_factory.mktemp("client"), dirs_exist_ok=True)
    (folder / "bot.mts").write_text(printed("typescript"))
    (folder / "package.json").write_text('{"type": "module"}')
    checks = ("--strict", "--noUncheckedIndexedAccess", "--exactOptionalPropertyTypes", "--skipLibCheck")
    output = ("--target", "es2022", "--module", "nodenext", "--rewriteRelativeImportExtensions")
    command = ["node", TSC, *checks, *output, "bot.mts"]
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout
    return folder


def games_played(*command: object) -> list[str]:
    done = subprocess.run([*command, *GAMES], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return re.findall(r"(\w+): seat [1-4] has won after \d+ plies", done.stdout)


@pytest.mark.timeout(300 * SCALE)
def test_the_python_program_of_the_guide_plays_whole_games(server: ServeProcess):
    assert games_played(sys.executable, "-S", "-c", printed("python"), server.url) == GAMES


@pytest.mark.timeout(300 * SCALE)
def test_the_typescript_program_of_the_guide_plays_whole_games(server: ServeProcess, compiled: Path):
    assert games_played("node", compiled / "bot.mts", server.url) == GAMES


def test_a_request_of_the_typescript_client_waits_until_its_failed_worker_is_back(server: ServeProcess, compiled: Path):
    script = f"""
        const server = new (await import('./ringrift.js')).RingRift('{server.url}', {{ retryMs: 200_000 }});
        console.log(await server.move({{ game: 'hex8_2p', sims: -1 }}).catch((it) => `${{it.status}} ${{it.message}}`));
        console.log((await server.move({{ game: 'hex8_2p', sims: 2000, ms: 1500 }})).seat);
    """
    (worker,) = server.workers
    worker.suspend()
    command = ["node", "--input-type=module", "-e", script]
    with subprocess.Popen(command, cwd=compiled, stdout=subprocess.PIPE, text=True) as client:
        server.wait_for(lambda: "ringrift_serve_open_requests 1.0" in server.ask("/metrics")[1])
        server.kill_worker()
        assert server.ask("/health")[0] == 503
        refusal, seat = client.communicate()[0].splitlines()
    assert (refusal.startswith("400 "), "sims: " in refusal, seat) == (True, True, "1")
    assert 'route="/move",status="503"' not in server.ask("/metrics")[1]


def test_the_typescript_types_have_the_fields_of_the_server():
    text = (CLIENT / "ringrift.ts").read_text()
    declared = {}
    for name, base, body in re.findall(r"export interface (\w+)(?: extends (\w+))? \{\n(.*?)\n\}", text, re.DOTALL):
        declared[name] = declared.get(base, set()) | set(re.findall(r"(?m)^  (\w+)\??:", body))
    ours = (it for it in vars(schemas).values() if getattr(it, "__module__", "") == schemas.__name__)
    for model in (*(it for it in ours if issubclass(it, BaseModel)), BoardShape, LegalPly):
        assert declared[model.__name__] == {it.alias or name for name, it in model.model_fields.items()}
    assert f"Level = {' | '.join(map(repr, get_args(LevelName)))};" in text


def test_a_person_plays_a_turn_on_the_page(server: ServeProcess, compiled: Path, tmp_path: Path):
    if program() is None:
        skip_missing("Chromium")

    async def play(port: int) -> None:
        async with chromium(tmp_path) as page:
            await page.open(f"http://127.0.0.1:{port}/play.html?server={server.url}")
            for asks in ("lace", "ove"):
                await page.until(f"document.querySelector('#status').innerText.match(/^You are.*{asks}/)?.[0]")
                await page.click("document.querySelector('.active')")
                await page.click("document.querySelector('#plies button')")
            await page.until("document.querySelector('#last').innerText.includes('Your chance to win')")
            assert page.errors == []

    files = functools.partial(http.server.SimpleHTTPRequestHandler, directory=compiled)
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), files) as site:
        threading.Thread(target=site.serve_forever, daemon=True).start()
        try:
            asyncio.run(play(site.server_port))
        finally:
            site.shutdown()


@pytest.mark.parametrize(
    ("body", "status", "words"),
    [
        (b" " * 10_000_000, 413, "too long"),
        (b"[" * 200_000, 400, "not valid JSON"),
        (b'{"game": "hex8_2p", "position": ' + b'{"s":' * 400 + b"1" + b"}" * 401, 400, "nested too deeply"),
        (b'{"record": {"bd": "hex8", "n": 2, "plies": ["\\ud800"]}}', 400, "invalid characters"),
        (b'{"record": {"bd": "hex8", "n": NaN}}', 400, "needs bd"),
        (b"", 400, "specify a game"),
        ({"game": "chess"}, 400, "choose one of square8_2p"),
        ({**MOVE, "moves": []}, 400, "moves: Extra inputs"),
        ({**MOVE, "sims": 10**9}, 400, "less than or equal to 2000"),
        ({**MOVE, "level": "beginner"}, 400, "omit sims"),
        ({**MOVE, "plies": ["P 0,0 4"]}, 400, "ply 1: "),
        ({**MOVE, "rules": "0" * 64}, 409, "other_rules"),
    ],
    ids=range(12),
)
def test_bad_input_gets_a_clear_answer(server: ServeProcess, body: object, status: int, words: str):
    found, answer = server.ask("/move", body)
    assert (found, words in str(answer)) == (status, True), answer


def test_a_new_champion_takes_over_and_outlives_a_damaged_file_its_folder_and_a_restart(
    server: ServeProcess, folder: Path
):
    net, path = expert_net_path(ConfigKey.parse("hex8_2p")).read_bytes(), folder / "canonical_hex8_2p.pth"
    path.write_bytes(net)
    server.wait_for(lambda: server.ask("/move", MOVE)[1]["player"]["name"] == "champion")
    path.write_bytes(net[:1000])
    server.wait_for(lambda: server.ask("/health")[1]["problems"])
    assert server.ask("/move", MOVE)[1]["player"]["sha256"] == hashlib.sha256(net).hexdigest()
    shutil.rmtree(folder)
    server.kill_and_restart()
    assert server.ask("/move", MOVE)[1]["player"]["sha256"] == hashlib.sha256(net).hexdigest()
    status, health = server.ask("/health")
    assert (status, "the folder does not exist" in health["problems"][0]) == (200, True)
    folder.mkdir()
    path.write_bytes(net)
    server.wait_for(lambda: not server.ask("/health")[1]["problems"])


@pytest.mark.parametrize("route", ["/move", "/analysis"])
def test_a_search_ends_when_its_caller_leaves(server: ServeProcess, route: str):
    with closing(http.client.HTTPConnection(server.url.removeprefix("http://"))) as connection:
        connection.request("POST", route, '{"game": "hexagonal_4p", "ms": 30000}')
        server.wait_for(lambda: "open_requests 1.0" in server.ask("/metrics")[1])
    server.wait_for(lambda: "open_requests 0.0" in server.ask("/metrics")[1])
    assert f'route="{route}",status="499"' in server.ask("/metrics")[1]


def test_the_guide_has_every_metric_and_the_description_every_route(server: ServeProcess):
    names = set(re.findall(r"# TYPE (\w+)", server.ask("/metrics")[1]))
    assert {it for it in names if not it.endswith("_created")} == set(re.findall(r"`(ringrift_\w+)`", GUIDE))
    paths = server.ask("/openapi.json")[1]["paths"]
    assert set(paths) == {
        "/move",
        "/analysis",
        "/position",
        "/players",
        "/health",
        "/metrics",
        "/openapi.json",
        "/livez",
        "/readyz",
    }


def test_tokens_limits_and_an_end_that_answers_the_open_request(tmp_path: Path):
    tokens, other = tmp_path / "tokens", {"Authorization": f"Bearer other-{TOKEN}"}
    tokens.touch(0o600)
    tokens.write_text(f"site {TOKEN}\n")
    with ForkedServeProcess("--workers", "1", "--tokens", str(tokens), "--max-open", "1") as server:
        shown = ({}, other, {**KNOWN, "Origin": "https://example.org"}, KNOWN)
        assert [server.ask("/move", MOVE, it)[0] for it in shown] == [401, 401, 403, 200]
        tokens.write_text(f"site {TOKEN}\nbot other-{TOKEN}\n")
        server.wait_for(lambda: server.ask("/metrics", None, other)[0] == 200)
        (worker,) = server.workers
        worker.suspend()
        with ThreadPoolExecutor() as pool:
            try:
                waiting = pool.submit(server.ask, "/move", MOVE, KNOWN)
                server.wait_for(lambda: "open_requests 1.0" in server.ask("/metrics", None, other)[1])
                assert server.ask("/move", MOVE, KNOWN)[0] == 429
                server.process.terminate()
                server.wait_for(lambda: "stopping" in server.log)
            finally:
                worker.resume()
            assert waiting.result()[0] == 200
        assert (server.process.wait(), worker.is_running(), TOKEN in server.log) == (0, False, False)


def test_the_unit_is_valid_and_hardened_like_that_of_a_node(tmp_path: Path):
    if shutil.which("systemd-analyze") is None:
        skip_missing("systemd-analyze")
    unit, node = (
        (ROOT / f"deploy/{it}.service").read_text() for it in ("serve/ringrift-serve", "systemd/ringrift-p2p")
    )
    assert unit.partition(HARDENED)[2] == node.partition(HARDENED)[2]
    (tmp_path / "serve.service").write_text(unit.replace("/opt/ringrift/", f"{sys.prefix}/"))
    assert complaints(tmp_path / "serve.service") == ""
