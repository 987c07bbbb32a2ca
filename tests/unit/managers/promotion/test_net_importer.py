"""Nets that people bring: files below `models/` only, of the right game, read in another process."""

import asyncio
import sys
from dataclasses import replace
from pathlib import Path
from subprocess import CompletedProcess

import pytest
import torch

from managers.machine.node_folder import NodeFolder
from managers.promotion import net_importer
from managers.promotion.net_importer import NetImporter, resolve_model_path
from managers.state.commands import LabelNet
from ringrift_core.errors import RulesError, StorageError
from ringrift_core.game import Game
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.names import expert_net_path
from ringrift_core.registry import ModelRegistry
from ringrift_core.registry.checkpoint_import import AdmittedNet, admit_net, register_verified_net, to_admitted_net
from ringrift_core.registry.model_files import file_sha256
from tests.support.builders.cluster_state import GAME, KEY, START, A, B, StateBuilder
from tests.support.system.threadless_loop import threadless
from tests.unit.nn.formats.test_saved_formats import write_overflowing, write_wrapped
from tests.unit.registry.nets import NOW, saved_net

OTHER = ConfigKey.parse("hex8_3p")
NEVER = (sys.executable, "-c", "raise SystemExit('a process was started')")


@pytest.fixture
def folder(tmp_path: Path) -> NodeFolder:
    (tmp_path / "node" / "models" / "backup").mkdir(parents=True)
    return NodeFolder(tmp_path / "node")


def admitted(
    folder: NodeFolder, path: str, key: ConfigKey = KEY, command: tuple[str, ...] | None = None
) -> AdmittedNet:
    intake = NetImporter(folder, lambda: START) if command is None else NetImporter(folder, lambda: START, command)
    return asyncio.run(intake.register(path, key))


@pytest.mark.parametrize("text", ["models/a.pth", "a.pth", "models/backup/../a.pth", "{models}/a.pth"])
def test_a_file_below_models_is_found_by_every_way_of_writing_it(folder, text):
    (folder.models / "a.pth").write_bytes(b"")
    assert resolve_model_path(folder, text.format(models=folder.models)) == folder.models / "a.pth"


@pytest.mark.parametrize(
    "text",
    [
        "../secret.pth",
        "models/../../secret.pth",
        "/etc/passwd",
        "models",
        ".",
        "models/link.pth",
        "",
        " ",
        "a\0b",
        "a" * 9999,
        "\ud800",
    ],
)
def test_nothing_outside_models_is_ever_read(folder, tmp_path, text):
    (tmp_path / "secret.pth").write_bytes(b"")
    (folder.models / "link.pth").symlink_to(tmp_path / "secret.pth")
    with pytest.raises(RulesError):
        resolve_model_path(folder, text)


def test_a_circle_of_links_and_a_missing_file_are_errors(folder):
    (folder.models / "circle.pth").symlink_to(folder.models / "circle.pth")
    for name in ("circle.pth", "missing.pth", "backup"):
        with pytest.raises((RulesError, StorageError)):
            resolve_model_path(folder, name)


def test_a_net_is_read_to_its_end_and_by_one_process_whoever_waits_for_it(folder, tmp_path):
    code = (
        "import sys, time; said = open(sys.argv[1], 'a', 1); print(1, file=said); time.sleep(0.5); print(2, file=said)"
    )
    (folder.models / "a.pth").write_bytes(b"")
    intake = NetImporter(folder, lambda: START, (sys.executable, "-c", code, str(tmp_path / "said")))

    async def run() -> None:
        first = asyncio.create_task(intake.register("a.pth", KEY))
        while not (tmp_path / "said").exists():  # noqa: ASYNC110 - another process makes it
            await asyncio.sleep(0.01)
        first.cancel()
        with pytest.raises(StorageError, match="an invalid result"):
            await intake.register("a.pth", KEY)

    asyncio.run(run())
    assert (tmp_path / "said").read_text().split() == ["1", "2", "1", "2"]


def test_a_new_net_is_registered_by_a_child_process(folder):
    net = saved_net(folder.models, 7, parent="a" * 64)
    found = admitted(folder, net.path.name)
    assert (found.sha256, found.version, found.parent, found.rules_digest) == (
        net.sha256, 7, "a" * 64, Game.RULES_DIGEST,
    )  # fmt: skip
    assert ModelRegistry(folder.models).find(net.sha256).key == KEY


def test_the_expert_needs_no_file_below_models(folder):
    assert admitted(folder, "expert").sha256 == file_sha256(expert_net_path(KEY))


def test_a_net_that_is_known_is_not_read_again(folder):
    net = saved_net(folder.models, 1)
    admit_net(folder.models, net.path, KEY, NOW)
    assert admitted(folder, net.path.name, command=NEVER).sha256 == net.sha256


def test_a_net_that_another_node_has_read_is_registered_by_what_its_file_says(folder):
    net, other = saved_net(folder.models, 7, parent="a" * 64), saved_net(folder.models, 8)
    intake = NetImporter(folder, lambda: START, NEVER, is_read=net.sha256.__eq__)
    found = asyncio.run(intake.register(net.path.name, KEY))
    with pytest.raises(StorageError, match="a process was started"):
        asyncio.run(intake.register(other.path.name, KEY))
    assert folder.net(net.sha256).read_bytes() == net.path.read_bytes()
    (version,) = ModelRegistry(folder.models).versions(KEY)
    again = ModelRegistry(folder.root / "other").register(net.path, NOW)
    assert (version, found) == (replace(again, registered_at=version.registered_at), to_admitted_net(again))


def test_a_file_that_does_not_describe_itself_is_read_whole_whoever_has_read_it(folder):
    net = saved_net(folder.models, 7)
    form = torch.load(net.path, weights_only=True)
    torch.save(form, net.path)  # as older versions write it
    intake = NetImporter(folder, lambda: START, NEVER, is_read=lambda _: True)
    with pytest.raises(StorageError, match="a process was started"):
        asyncio.run(intake.register(net.path.name, KEY))
    with pytest.raises(StorageError, match="hex8_3p"):
        asyncio.run(intake.register(saved_net(folder.models, 8).path.name, OTHER))


def test_the_net_of_another_game_is_refused_and_not_registered(folder):
    net = saved_net(folder.models, 1)
    with pytest.raises(StorageError, match="hex8_3p"):
        admit_net(folder.models, net.path, OTHER, NOW)
    assert ModelRegistry(folder.models).versions(KEY) == ()
    admit_net(folder.models, net.path, KEY, NOW)
    with pytest.raises(RulesError, match="contains a net for hex8_2p, not hex8_3p"):
        admitted(folder, net.path.name, OTHER, NEVER)


def test_a_reader_that_fails_is_told_by_its_last_line(folder):
    (folder.models / "a.pth").write_bytes(b"no net")
    with pytest.raises(StorageError, match="a process was started"):
        admitted(folder, "a.pth", command=NEVER)
    with pytest.raises(StorageError, match="an invalid result"):
        admitted(folder, "a.pth", command=(sys.executable, "-c", "print('{}')"))
    with pytest.raises(StorageError, match="cannot start a process"):
        admitted(folder, "a.pth", command=(str(folder.root / "nowhere"),))


def test_one_net_is_read_at_a_time(folder):
    """Else some requests take all threads of the loop for minutes, and the machine's memory."""
    (folder.models / "a.pth").write_bytes(b"no net")
    most = asyncio.run(_most_at_once(folder, 4))
    assert most == 1


async def _most_at_once(folder: NodeFolder, requests: int) -> int:
    now = most = 0

    class Counting(NetImporter):
        def _register_file(self, model_path: str, key: ConfigKey) -> AdmittedNet:
            nonlocal now, most
            now += 1
            most = max(most, now)
            try:
                return super()._register_file(model_path, key)
            finally:
                now -= 1

    intake = Counting(folder, lambda: START, NEVER)
    await asyncio.gather(*(intake.register("a.pth", KEY) for _ in range(requests)), return_exceptions=True)
    return most


def test_what_a_net_says_of_itself_counts_only_where_it_makes_sense(folder):
    from dataclasses import replace

    version = ModelRegistry(folder.models).register(saved_net(folder.models, 1).path, NOW)
    sound = replace(version, data={"evaluations": 5}, train={"samples_total": 6}, parent="b" * 64)
    assert (
        to_admitted_net(sound).evaluations,
        to_admitted_net(sound).samples_total,
        to_admitted_net(sound).parent,
    ) == (
        5,
        6,
        "b" * 64,
    )
    strange = replace(version, data={"evaluations": -1}, train={"samples_total": "6"}, parent="me", label=-3)
    found = to_admitted_net(strange)
    assert (found.evaluations, found.samples_total, found.parent, found.version) == (0, 0, None, 0)


def test_a_wrapped_net_is_known_by_the_digest_of_its_conversion_and_is_not_taken_from_other_nodes(folder):
    write_wrapped(folder.models / "a.pth", "module.")
    intake = NetImporter(folder, lambda: START)
    path, sha256 = asyncio.run(intake.locate_and_convert("a.pth"))
    assert (
        sha256
        == file_sha256(path)
        == asyncio.run(intake.register("a.pth", KEY)).sha256
        != file_sha256(folder.models / "a.pth")
    )
    folder.incoming_nets.mkdir()
    with pytest.raises(StorageError, match="only standard checkpoints"):
        admitted(folder, str(write_wrapped(folder.incoming_nets / "a.pth", "module.")), command=NEVER)


def test_a_recheck_finds_the_overflow_of_a_net_that_was_registered_unchecked(folder):
    net = register_verified_net(folder.models, write_overflowing(folder.models / "a.pth"), KEY, NOW, lambda _: True)
    with pytest.raises(StorageError, match="outputs overflow"):
        asyncio.run(NetImporter(folder, lambda: START).revalidate(net.sha256, KEY))


class FakeReader:
    """Other nodes and the child process; every file that is read becomes the net A."""

    def __init__(self, folder):
        self.folder = folder
        self.holders = []
        self.reads = []
        self.exit_code = 0
        folder.net(A).parent.mkdir()

    async def fetch_net(self, _game, sha256, holder):
        self.holders.append(holder)
        self.folder.net(sha256).touch()

    def run(self, command, _timeout_s, **_options):
        if self.exit_code is None:
            raise TimeoutError
        _models, path, key, _now, *flags = command
        self.reads.append((Path(path).stem, key, *flags))
        self.folder.net(A).touch()
        net = AdmittedNet(
            sha256=A, size_bytes=1, arch="nano", version=1, parent=None, evaluations=0, samples_total=0, rules_digest=B
        )
        return CompletedProcess(command, self.exit_code, net.model_dump_json(), "")

    def importer(self, **options):
        return NetImporter(self.folder, lambda: START, (), self, **options)


@pytest.fixture
def reader(folder, monkeypatch):
    reader = FakeReader(folder)
    monkeypatch.setattr(net_importer, "run_child", reader.run)
    monkeypatch.setattr(net_importer, "needs_conversion", lambda path: path.stat().st_size > 0)
    monkeypatch.setattr(net_importer, "register_verified_net", lambda *_args, **_options: None)
    return reader


@threadless
async def test_a_missing_net_is_fetched_from_the_node_that_recently_offered_it(reader, monkeypatch):
    monkeypatch.setattr(net_importer, "HOLDERS_MAX", 1)
    importer = reader.importer()
    for name, node in ((A, "forgotten"), (B, "b"), (B, None), ("file", "c")):
        importer.remember_source_node(f"versions/{name}.pth", node)

    await importer.register(f"versions/{A}.pth", KEY)
    await importer.adapt_to_game(B, KEY, OTHER)
    await importer.revalidate(A, KEY)
    assert reader.holders == [None, "b"]
    assert reader.reads == [(A, GAME), (B, "hex8_3p", net_importer.ADAPT), (A, GAME, net_importer.RECHECK)]


@threadless
async def test_a_file_is_converted_again_only_if_its_conversion_is_gone_or_forgotten(reader, folder, monkeypatch):
    monkeypatch.setattr(net_importer, "CONVERSIONS_MAX", 1)
    importer = reader.importer()
    for name in "xxyx":
        (folder.models / name).write_text(name)
        assert await importer.locate_and_convert(name) == (folder.net(A), A)
    folder.net(A).unlink()
    await importer.locate_and_convert("x")
    assert reader.reads == [(name, "") for name in "xyxx"]


@pytest.mark.parametrize(("exit_code", "message"), [(-9, "exited with code -9"), (None, "took more than")])
@threadless
async def test_a_conversion_that_dies_or_times_out_is_refused(reader, folder, exit_code, message):
    reader.exit_code = exit_code
    (folder.models / "x").write_text("x")
    with pytest.raises(RulesError, match=message):
        await reader.importer().locate_and_convert("x")


@threadless
async def test_a_name_means_a_net_of_the_cluster_unless_a_file_has_it(reader, folder):
    cluster = StateBuilder()
    cluster.force_promote(B)
    cluster.do(LabelNet(game=GAME, sha256=B, name="best"))
    importer = reader.importer(get_state=lambda: cluster.state)
    assert await importer.locate_and_convert("best") == (folder.net(B), B)
    (folder.models / "best").touch()
    assert (await importer.locate("best"))[0] == folder.models / "best"


@threadless
async def test_a_damaged_bundled_net_calls_for_a_reinstallation(reader):
    with pytest.raises(StorageError, match="reinstall"):
        await reader.importer().register_bundled(KEY)


@threadless
async def test_wrapped_and_huge_downloads_are_refused(reader, folder, monkeypatch):
    folder.incoming_nets.mkdir()
    download = folder.incoming_nets / "x"
    download.write_text("wrapped")
    with pytest.raises(StorageError, match="only standard checkpoints"):
        await reader.importer().register(str(download), KEY)
    monkeypatch.setattr(net_importer, "SIZE_MAX", 1)
    with pytest.raises(RulesError, match="exceeds the limit"):
        resolve_model_path(folder, str(download))
