"""Files of the original AI service load and convert; typos remain errors."""

import subprocess
import sys
from pathlib import Path

import pytest
from typer.testing import CliRunner

from p2p.cli.node import app
from ringrift_core.config.compat import env_translation, yaml_translation
from ringrift_core.config.environment import VARIABLES, ConfigError
from ringrift_core.config.loading import load_settings
from ringrift_core.config.readers.env_file import read_node_conf
from ringrift_core.config.readers.hosts_file import read_hosts
from ringrift_core.config.settings_catalog import all_settings
from ringrift_core.config.settings_patch import read_cluster_file
from tests.tidy import ROOT

LOOP = """
version: '1.2'
execution_backend: p2p
verbose: true
metrics_enabled: false
metrics_port: 9191
node: {node_id: '1e3'}
configurations: [{board_type: square8, num_players: [2, 3]}]
training: {batch_size: 128, min_batch_size: 32, bootstrap_threshold: 9, use_ema: false, h100: {batch_size: 512}}
evaluation: {shadow_games_per_config: 7}
tournament: {shadow_games: 9}
selfplay: {mcts_simulations: 200}
slurm: {account: lab, qos: null, extra_sbatch_args: [--constraint, a100, -p gpu, --exclusive]}
p2p: {auth_token: hunter2}
p2p_daemon: {known_peers: ['http://127.0.0.2:8770'], heartbeat_interval: 30}
auto_scaling: {enabled: true, max_hourly_cost: 5}
"""
DAEMON = """
daemon: {check_interval_seconds: 60}
gauntlet: {games_per_baseline: 12, fast_mode: true}
promotion: {elo_threshold: 20, min_games: 40, min_win_rate: 0.55}
notifications: {slack_webhook: '${HOOK}'}
"""
CONF = """
NODE_ID=first
NODE_ID=gpu-1
P2P_PORT=8771
COORDINATOR_URL=https://proxy.example.org,http://127.0.0.2:8770
RINGRIFT_ADVERTISE_HOST=127.0.0.3
RINGRIFT_ADVERTISE_PORT=40001
RINGRIFT_CLUSTER_AUTH_TOKEN_FILE=/etc/ring rift/token
RINGRIFT_P2P_VOTERS=a,b
AWS_SECRET_ACCESS_KEY="hunter2$MORE"
"""
HOSTS = """
p2p_voters: [a]
hosts:
  a: {ssh_host: gateway.example.org, tailscale_ip: 127.0.0.2, role: selfplay, service_token: hunter2}
  b: {tailscale_ip: 127.0.0.3, role: selfplay, status: active}
  c: {ssh_host: 127.0.0.4, tailscale_ip: 127.0.0.9, address: 127.0.0.5}
  gone: {ssh_host: '', ssh_port: 0, status: terminated}
standard_hosts:
  d: {ssh_host: ubuntu@127.0.0.6, tailscale_ip: ''}
vast_hosts:
  e: {host: 127.0.0.7, port: 2222, user: root}
"""
HOOK = {"HOOK": "https://example.org/hunter2"}


@pytest.fixture(autouse=True)
def in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def write(name: str, text: str) -> Path:
    Path(name).write_text(text)
    return Path(name)


def load_file(path: Path, environment=HOOK, **arguments):
    return load_settings(
        environment=environment, **{"node_conf" if path.suffix == ".conf" else "file": path}, **arguments
    )


def convert(*arguments: str) -> str:
    result = CliRunner().invoke(app, ["config", "convert", *arguments], env=HOOK, catch_exceptions=False)
    assert result.exit_code == 0
    assert "hunter2" not in result.output
    return result.output


def test_a_loop_file_sets_exactly_the_equivalent_settings():
    expected = {
        "games": ("square8_2p", "square8_3p"),
        "monitoring.debug": True,
        "node.node_id": "1e3",
        "node.metrics_port": 0,
        "node.peers": "127.0.0.2:8770",
        "training.batch_size": 128,
        "training.ema_decay": 0,
        "evaluation.shadow_games_per_config": 7,
        "slurm.options": ("--account=lab", "--constraint=a100", "-pgpu", "--exclusive"),
    }
    assert load_file(write("loop.yaml", LOOP)).settings == load_settings(overrides=expected, environment={}).settings


def test_hundreds_of_ignored_names_make_one_warning_without_values():
    names = [f"training.option_{number}" for number in range(300)]
    path = write("loop.yaml", LOOP + "".join(f"{name}: hunter2\n" for name in names))
    (warning,) = load_file(path).remarks
    ignored = warning.partition("ignored: ")[2].partition(";")[0].split(", ")
    assert {*names, "p2p", "execution_backend", "tournament.shadow_games", "training.h100"} <= set(ignored)
    assert "hunter2" not in warning
    assert "`ringrift config convert loop.yaml`" in warning
    assert read_cluster_file(path)[1][0] == warning


def test_a_daemon_file_takes_its_webhook_from_the_environment():
    path = write("daemon.yaml", DAEMON)
    settings = load_file(path).settings
    assert (settings.evaluation.games, settings.promotion.heuristic_win_rate) == (12, 0.55)
    assert settings.notify.webhook_urls == {"notify.url": HOOK["HOOK"]}
    assert load_file(path, {}).settings.notify.url is None
    with pytest.raises(ConfigError, match=r"slack_webhook\): notify.url is not valid; use a URL"):
        load_file(path, {"HOOK": "hunter2"})


def test_a_node_conf_gives_one_warning_even_when_systemd_exports_it():
    loaded = load_file(write("node.conf", CONF), dict(line.split("=") for line in CONF.strip().splitlines()))
    node, (warning,) = loaded.settings.node, loaded.remarks
    assert (node.node_id, node.port, node.peers) == ("gpu-1", 8771, ("127.0.0.2:8770",))
    assert (node.advertise, node.host) == ("127.0.0.3:40001", "127.0.0.1")
    assert node.cluster_token_file == Path("/etc/ring rift/token")
    assert "ignored: the https:// URLs in COORDINATOR_URL, RINGRIFT_P2P_VOTERS, AWS_SECRET_ACCESS_KEY;" in warning
    assert "RINGRIFT_P2P_HOST=0.0.0.0" in warning


def test_our_variables_override_the_older_ones():
    assert load_file(write("node.conf", "RINGRIFT_NODE_ID=new" + CONF)).settings.node.node_id == "new"


@pytest.mark.parametrize(("host", "address"), [("a", "a:9000"), ("::1", "[::1]:9000"), ("a:1", "a:1")])
def test_an_advertised_host_gets_the_port_in_use(host, address):
    path = write("node.conf", f"ADVERTISE_HOST={host}\nP2P_PORT=8771")
    assert load_file(path, overrides={"node.port": 9000}).settings.node.advertise == address


@pytest.mark.parametrize("start", ["RINGRIFT_ADMIN_TOKEN=a\\", "NODE_ID=a\nPRIVATE_KEY='a"])
def test_the_second_line_of_a_secret_is_not_reported_as_a_name(start):
    with pytest.raises(ConfigError) as raised:
        load_file(write("node.conf", f"{start}\nHUNTER2=="))
    assert "HUNTER2" not in str(raised.value)


def test_a_node_never_loses_its_only_peer():
    with pytest.raises(ConfigError, match="needs TLS"):
        load_file(write("node.conf", "COORDINATOR_URL=https://proxy.example.org"))


@pytest.mark.parametrize("is_older", [False, True])
def test_all_errors_of_both_files_are_reported_at_once(is_older):
    text = "training.stpes: 1\ntrainig: {}\nnode.zzz: 1\nseed: 1:0\nprofile: x\ntraining.batch_size: 1\ngames: [a, b]\n"
    conf = "RINGRIFT_P2PPORT=1\nhunter2\nRINGRIFT_DEBUG=maybe\nRINGRIFT_P2P_PEERS=a:b\n"
    file, node_conf = write("a.yaml", text + "log_dir: x" * is_older), write("b.conf", conf + "NODE_ID=a" * is_older)
    with pytest.raises(ConfigError) as raised:
        load_settings(file, node_conf=node_conf, environment={})
    places = sorted(line[:8] for line in str(raised.value).splitlines())
    assert places == [*(f"a.yaml:{line}" for line in range(1, 8)), *(f"b.conf:{line}" for line in range(1, 5))]
    assert "hunter2" not in str(raised.value)


def test_hosts_get_their_addresses_and_each_ignored_field_is_listed_once():
    hosts = read_hosts(write("hosts.yaml", HOSTS))
    assert [(host.ssh_host, host.ssh_user, host.ssh_port, host.peer_address) for host in hosts.hosts] == [
        ("gateway.example.org", None, None, "127.0.0.2"),
        ("127.0.0.3", None, None, "127.0.0.3"),
        ("127.0.0.4", None, None, "127.0.0.5"),
        ("127.0.0.6", "ubuntu", None, "127.0.0.6"),
        ("127.0.0.7", "root", 2222, "127.0.0.7"),
    ]
    assert hosts.migration.ignored == ("p2p_voters", "hosts.*.role", "hosts.*.service_token", "hosts.*.tailscale_ip")


def test_the_deploy_script_lists_all_errors_of_a_hosts_file():
    path = write("hosts.yaml", "hosts:\n  a: {ssh_port: 0, ssh_host: 'u@-oX'}\n  b c: {}\n")
    command = [sys.executable, ROOT / "deploy/deploy_cluster_resilience.py", "--hosts", path]
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    assert result.returncode == 2
    assert [line[:12] for line in result.stderr.splitlines()] == ["hosts.yaml:2", "hosts.yaml:2", "hosts.yaml:3"]


@pytest.mark.parametrize(("suffix", "text"), [("yaml", LOOP), ("yaml", DAEMON), ("conf", CONF), ("yaml", "pbt: {}")])
def test_a_converted_file_has_the_same_settings_and_no_warning(suffix, text):
    source, target = write(f"old.{suffix}", text), Path(f"old.converted.{suffix}")
    assert f"wrote {target}" in convert(str(source))
    converted = load_file(target, {})
    assert (converted.settings, converted.remarks) == (load_file(source).settings, ())
    assert (source.read_text(), target.stat().st_mode & 0o777) == (text, 0o600)


def test_a_converted_file_keeps_tokens():
    convert(str(write("p2p.env", "NODE_ID=a\nRINGRIFT_ADMIN_TOKEN='hunter2 $\"'")), "-o", "new")
    assert read_node_conf(Path("new")).variables["RINGRIFT_ADMIN_TOKEN"].text == 'hunter2 $"'


def test_a_converted_hosts_file_keeps_unused_machines():
    source = write("hosts.yaml", HOSTS)
    convert("hosts.yaml", "--output", "new.yaml")
    converted = read_hosts(Path("new.yaml"))
    assert (converted.hosts, converted.migration.warnings) == (read_hosts(source).hosts, ())
    assert converted.fields_by_host["gone"]["status"] == "terminated"


def test_convert_overwrites_nothing_and_drops_no_typo():
    source = write("loop.yaml", LOOP)
    with pytest.raises(ConfigError, match="already exists"):
        convert("loop.yaml", "-o", "loop.yaml")
    assert source.read_text() == LOOP
    with pytest.raises(ConfigError, match="did you mean"):
        convert(str(write("loop.yaml", LOOP + "training.stepz: 1")))
    assert list(Path().iterdir()) == [source]


def test_each_mapped_name_has_a_target_and_is_in_the_guide():
    guide = (ROOT / "docs/guide/migration.md").read_text()
    for old, new in (yaml_translation.TARGETS | env_translation.RENAMED).items():
        assert new in {*all_settings(), *VARIABLES}
        assert any(f"`{old}" in row and f"`{new}" in row for row in guide.splitlines()), old


def test_our_own_hosts_files_still_leave_out_every_status_but_ready(tmp_path):
    path = tmp_path / "hosts.yaml"
    path.write_text("hosts: {a: {ssh_host: 127.0.0.2}, b: {ssh_host: 127.0.0.3, status: active, note: in use}}")
    assert [host.name for host in read_hosts(path).hosts] == ["a"]


@pytest.mark.parametrize(
    ("name", "old", "typo"),
    [
        pytest.param("a.yaml", "notifications: {url: null}\n", "promotion.auto_promotion: false", id="guessed section"),
        pytest.param("a.yaml", "version: 1\nverbose: true\n", "training.lr: 0.1", id="two old names"),
        pytest.param("a.yaml", LOOP, "promotion.auto_promotion: false", id="word form"),
        pytest.param("a.yaml", LOOP, "promotion.maxPromotionsPerDay: 1", id="camel case"),
        pytest.param("a.conf", "NODE_ID=a\n", "ADMIN_TOKEN=x", id="one old variable"),
        pytest.param("a.conf", CONF, "RINGRIFT_AUTO_PROMOTION=false", id="word form of a variable"),
    ],
)
def test_a_typo_is_an_error_beside_old_names(name, old, typo):
    load_file(write(name, old))
    with pytest.raises(ConfigError, match="unknown"):
        load_file(write(name, old + typo))


def test_a_converted_hosts_file_keeps_machines_switched_off():
    convert(str(write("hosts.yaml", "hosts: {a: {}, b: {p2p_enabled: false}}")), "-o", "new.yaml")
    assert read_hosts(Path("new.yaml")).skipped == {"b": "disabled"}
