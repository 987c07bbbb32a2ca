"""`node.conf`: systemd's form, the table's names, below the environment."""

from pathlib import Path

import pytest

from ringrift_core.config.environment import ConfigError
from ringrift_core.config.loading import LoadedSettings, load_settings
from ringrift_core.config.readers import env_file
from ringrift_core.config.readers.env_file import EMPTY_CONF, FILE_BYTES_MAX, NODE_CONF, read_node_conf


@pytest.fixture
def said(tmp_path: Path):
    """Loads a text as `node.conf`."""

    def said(text: str | bytes, **arguments) -> LoadedSettings:
        path = tmp_path / "node.conf"
        path.write_bytes(text if isinstance(text, bytes) else text.encode())
        arguments.setdefault("environment", {})
        return load_settings(node_conf=path, **arguments)

    return said


@pytest.fixture
def refused(said, tmp_path: Path):
    """The message with which a text is refused, without the folder."""

    def refused(text: str | bytes) -> str:
        with pytest.raises(ConfigError) as raised:
            said(text)
        assert str(raised.value).isprintable()
        return str(raised.value).replace(f"{tmp_path}/", "")

    return refused


def test_a_line_says_what_the_variable_says_and_explain_names_it(said, tmp_path: Path):
    loaded = said("# this machine\n; too\n\nRINGRIFT_NODE_ID=gpu-1\n  RINGRIFT_P2P_PORT = 8771 \r\n")
    assert (loaded.settings.node.node_id, loaded.settings.node.port) == ("gpu-1", 8771)
    assert loaded.provenance["node.port"] == f"{tmp_path}/node.conf:5 (RINGRIFT_P2P_PORT)"
    assert f"node.port: 8771 ({tmp_path}/node.conf:5 (RINGRIFT_P2P_PORT); default 8770)" in loaded.explain("node.port")


def test_it_goes_before_the_file_and_after_the_environment(said, tmp_path: Path):
    file = tmp_path / "loop.yaml"
    file.write_text("node: {port: 1}")
    conf = "RINGRIFT_P2P_PORT=2"
    assert said(conf, file=file).settings.node.port == 2
    assert said(conf, file=file, environment={"RINGRIFT_P2P_PORT": "3"}).settings.node.port == 3
    assert said(conf, file=file, environment={"RINGRIFT_P2P_PORT": ""}).settings.node.port == 2
    by_hand = said(conf, environment={"RINGRIFT_P2P_PORT": "3"}, overrides={"node.port": 4})
    assert (by_hand.settings.node.port, by_hand.provenance["node.port"]) == (4, "command line")


@pytest.mark.parametrize(
    ("written", "value"),
    [
        ("a", "a"),
        ("'a'", "a"),
        ('"a"', "a"),
        ('a "b"', 'a "b"'),
        ('"a" # why', "a"),
        ("$HOME/a#b", "$HOME/a#b"),
        ("'a  #;b'", "a  #;b"),
        ("a=b", "a=b"),
        ("'' ", ""),
        ("", ""),
    ],
)
def test_quotes_are_removed_and_nothing_is_expanded(written, value, tmp_path: Path):
    path = tmp_path / "node.conf"
    path.write_text(f"RINGRIFT_CACHE_DIR={written}\n")
    found = {name: it.text for name, it in read_node_conf(path).variables.items()}
    assert found == ({"RINGRIFT_CACHE_DIR": value} if value else {})


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("\nsecret", "node.conf:2: this line is not a setting; use NAME=VALUE, or put `#` before a comment"),
        ("PATH=/bin", "unknown variable 'PATH'; docs/reference/configuration.md lists all variables"),
        ("=x", "node.conf:1: this line is malformed"),
        ("RINGRIFT_P2PPORT=1", "unknown variable 'RINGRIFT_P2PPORT'; did you mean RINGRIFT_P2P_PORT?"),
        ("set RINGRIFT_P2P_PORT=1", "node.conf:1: this line is malformed"),
        ("ringrift_p2p_port=1", "unknown variable 'ringrift_p2p_port'; did you mean RINGRIFT_P2P_PORT?"),
        ("RINGRIFT_P2P_PORT=x", "node.conf:1: RINGRIFT_P2P_PORT is 'x'; use a port from 1 to 65535"),
        ("RINGRIFT_DEBUG=true#why", "node.conf:1: RINGRIFT_DEBUG is 'true#why'; use true or false"),
        ("RINGRIFT_P2P_PORT=1\nRINGRIFT_P2P_PORT=2", "node.conf:2: RINGRIFT_P2P_PORT is already set in node.conf:1"),
        ("RINGRIFT_NODE_ID='a", "node.conf:1: this line is malformed"),
        ('RINGRIFT_NODE_ID="a\\"', "node.conf:1: this line is malformed"),
        ("RINGRIFT_NODE_ID='a'b", "node.conf:1: this line is malformed"),
        ("RINGRIFT_NODE_ID=a\\\nb", "node.conf:1: this line is malformed"),
        ("RINGRIFT_NODE_ID='a\nb'", "node.conf:1: this line is malformed"),
        ("RINGRIFT_CACHE_DIR=a\\ b", "node.conf:1: RINGRIFT_CACHE_DIR contains a backslash"),
        ("RINGRIFT_CACHE_DIR=/a #b", "node.conf:1: `#` may be part of RINGRIFT_CACHE_DIR; put the value in quotes"),
        ("RINGRIFT_NODE_ID=a\x1b", "node.conf:1: RINGRIFT_NODE_ID contains a control character"),
        (
            b"\n\nRINGRIFT_NODE_ID=\xff",
            "node.conf: not UTF-8 at byte 19",
        ),
        (b"#" * (FILE_BYTES_MAX + 1), "node.conf: larger than 64 KiB"),
    ],
)
def test_a_line_that_cannot_be_read_is_said_with_its_number(refused, text, message):
    assert message in refused(text)


CLEAR = "RINGRIFT_NODE_ID=gpu-1\nRINGRIFT_P2P_PORT=8771\nRINGRIFT_DEBUG=true\n"


@pytest.mark.parametrize(
    "content",
    [
        CLEAR.replace("\n", "\r"),
        CLEAR.replace("\n", "\r\n").encode("utf-8-sig"),
        CLEAR.replace("=", "\u00a0=\u00a0"),
        CLEAR.replace("\n", "\u00a0\t\n"),
        CLEAR.replace("\n", " # why\n"),
        "".join(f'export {name}="{value}" # why\n' for name, value in (it.split("=") for it in CLEAR.split())),
    ],
)
def test_a_clear_file_says_the_same_in_every_form(said, content):
    settings = said(content).settings
    assert (settings.node.node_id, settings.node.port, settings.monitoring.debug) == ("gpu-1", 8771, True)


def test_no_message_shows_a_line_that_has_no_variable(refused):
    assert "hunter2" not in refused("hunter2")
    assert "hunter2" not in refused("TOKEN=hunter2")
    assert "hunter2" not in refused("RINGRIFT_CACHE_DIR='hunter2")


def test_a_setting_out_of_its_range_names_the_line(refused):
    text = refused("RINGRIFT_SWIM_ENABLED=false\n# x\nRINGRIFT_NODE_ID=-a")
    assert text.startswith("node.conf:3: RINGRIFT_NODE_ID is '-a'")


def test_what_counts_in_the_environment_only_is_remarked_unless_it_stands_there(said):
    conf = "RINGRIFT_P2P_URL=http://a:1\n"
    (remark,) = said(conf).remarks
    assert (
        "node.conf:1: RINGRIFT_P2P_URL only takes effect as an environment variable; set it in the environment, "
        "or start the node with EnvironmentFile=" in remark
    )
    assert said(conf, environment={"RINGRIFT_P2P_URL": "http://a:1"}).remarks == ()


def test_the_file_at_the_standard_place_need_not_be_there(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    with pytest.raises(ConfigError, match="this file does not exist"):
        read_node_conf(tmp_path / "node.conf")
    monkeypatch.setattr(env_file, "NODE_CONF", tmp_path / "node.conf")
    assert read_node_conf(tmp_path / "node.conf") is EMPTY_CONF
    assert Path("/etc/ringrift/node.conf") == NODE_CONF


def test_a_folder_and_an_impossible_path_are_refused(tmp_path: Path):
    with pytest.raises(ConfigError, match="not a file; use the path"):
        read_node_conf(tmp_path)
    with pytest.raises(ConfigError):
        read_node_conf(Path("a\0b"))


def test_no_file_is_read_where_none_is_named(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr("ringrift_core.config.loading.parse_node_conf", lambda *_: pytest.fail("read"))
    assert load_settings(environment={}).remarks == ()


def test_a_line_that_loses_to_a_variable_is_named(tmp_path):
    file = tmp_path / "loop.yaml"
    file.write_text("node.peers: ['a:1', 'b:1']")
    conf = tmp_path / "node.conf"
    conf.write_text("RINGRIFT_P2P_PEERS=a:1,b:1")
    assert load_settings(file, node_conf=conf, environment={}).remarks == ()
    remarks = load_settings(file, node_conf=conf, environment={"RINGRIFT_P2P_PEERS": "c:1"}).remarks
    assert [remark.partition(":")[0] for remark in remarks] == [str(file), str(conf)]
