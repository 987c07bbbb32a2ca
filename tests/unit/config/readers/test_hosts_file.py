"""The file of machines that are reached over SSH."""

from pathlib import Path

import pytest

from ringrift_core.config.environment import ConfigError
from ringrift_core.config.readers.hosts_file import read_hosts
from tests.tidy import ROOT


def read(tmp_path: Path, text: str, encoding: str = "utf-8"):
    path = tmp_path / "hosts.yaml"
    path.write_bytes(text.encode(encoding))
    return read_hosts(path)


def test_the_example_is_read_whole():
    found = read_hosts(ROOT / "config" / "distributed_hosts.example.yaml")
    assert [(it.name, it.peer_address, it.ssh_port) for it in found.hosts] == [
        ("gpu-1", "198.51.100.11", None),
        ("gpu-2", "10.0.0.12", 2222),
    ]
    assert found.migration.ignored == ()


def test_a_file_with_more_than_is_needed_is_read_and_the_rest_is_named(tmp_path: Path):
    text = "\ufeffp2p_voters: [a]\r\nhosts:\r\n  a:\r\n    ssh_host: 10.0.0.1\r\n    gpu_vram_gb: 80\r\n  b:\r\n"
    found = read(tmp_path, text)
    assert [(it.name, it.ssh_host) for it in found.hosts] == [("a", "10.0.0.1"), ("b", "b")]
    assert found.migration.ignored == ("p2p_voters", "hosts.*.gpu_vram_gb")


def test_a_forgotten_value_is_refused_and_null_selects_the_default(tmp_path: Path):
    with pytest.raises(ConfigError, match=r"hosts\.yaml:1: hosts\.a\.ssh_user is empty"):
        read(tmp_path, "hosts: {a: {ssh_user: }}")
    assert read(tmp_path, "hosts: {a: {ssh_user: null}}").hosts[0].ssh_user is None


def test_an_inventory_with_fields_of_its_own_is_read_with_a_warning(tmp_path: Path):
    found = read(tmp_path, "site: {city: Oslo}\nhosts: {a: {ssh_host: 10.0.0.1, ssh_port: '22', rack: 3}}")
    assert [(host.ssh_host, host.ssh_port) for host in found.hosts] == [("10.0.0.1", 22)]
    assert "site, hosts.*.rack" in found.migration.warnings[0]


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("", "no machines"),
        ("hosts: {a: 198.51.100.2}", "'a' has a value in place of fields"),
        ("hosts: {a: {}}\nvast_hosts: [b]", "'vast_hosts' has a value in place of fields"),
        ("hosts: {a: {}}\nb: {ssh_host: c}", "yaml:2: unknown section 'b'"),
        ("hosts:\n  a:\n    status:\n", "hosts.a.status is empty"),
        ("hosts: {a: {}, b: {status: redy}}", "hosts.b.status is 'redy'"),
        ("hosts: {a: {ip: 198.51.100.2, user: me}}", "unknown field 'ip'"),
        ("hosts: {a: {role: x, gpu: x, cpus: 1, p2p_enable: false}}", "unknown field 'p2p_enable'"),
        ("hosts: {a: {ssh_host: c, enable: false}}", "unknown field 'enable'"),
        ("hosts: {a: {}}\nhost: {b: {}}", "unknown section 'host'"),
        ("hosts: {a: {}}\nb:", "unknown section 'b'"),
        ("hosts: {a: {enabled: never}}", "use true or false"),
        ("hosts:\n", "no machines"),
        ("hosts: {a b: {}}", "'a b' is not a valid node name"),
        ("hosts:\n  a:\n    ssh_port: 70000\n", "yaml:3: hosts.a.ssh_port: .* less than or equal to 65535"),
        ("hosts:\n  a: {ssh_host: -oProxyCommand=x}\n", "hosts.a.ssh_host"),
        ("hosts:\n  a: {status: retired}\n", "no machine has the `status` ready"),
    ],
)
def test_a_mistake_is_named_with_its_line(tmp_path: Path, text: str, message: str):
    with pytest.raises(ConfigError, match=message):
        read(tmp_path, text)


@pytest.mark.parametrize(
    "switch", ["status: ready, p2p_enabled: false", "enabled: 'no'", "disabled: 1", "active: false", "status: off"]
)
def test_a_machine_that_is_switched_off_is_skipped(tmp_path, switch):
    file = read(tmp_path, f"hosts: {{a: {{enabled: true, ssh_port: 022}}, b: {{{switch}}}}}")
    assert [(host.name, host.ssh_port) for host in file.hosts] == [("a", 22)]
    assert (file.skipped, file.migration.warnings) == ({"b": "disabled"}, ())


def test_an_unknown_status_is_named(tmp_path):
    (warning,) = read(tmp_path, "hosts: {a: {}, b: {status: online}}").migration.warnings
    assert "'b' has the unknown status 'online'" in warning


@pytest.mark.parametrize("text", ["vast_hosts: {a: {status: active}}", "hosts: {a: {status: active, role: x}}"])
def test_active_means_ready_in_a_file_of_the_original_service(tmp_path, text):
    assert read(tmp_path, text).migration.mapped["status active"] == "ready"


def test_empty_fields_are_left_out_and_a_user_is_split_from_its_host(tmp_path):
    text = "hosts: {a: {ssh_host: '', tailscale_ip: vpn, user: '', status: null}, b: {ssh_host: me@lab}}"
    file = read(tmp_path, text)
    assert [(host.ssh_host, host.ssh_user) for host in file.hosts] == [("vpn", None), ("lab", "me")]
    assert file.migration.mapped == {"tailscale_ip": "address", "USER@ in ssh_host": "ssh_user"}
    assert file.migration.ignored == ()


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("hosts: {a: {}}\nvast_hosts: {a: {}}", "'a' is listed twice"),
        ("hosts: {a: {role: x, gpu: x, cpus: 1}}\nvast_host: {b: {}}", "unknown section 'vast_host'"),
        ("hosts: {a: {}, b: {status: TRUE}}", "status is 'TRUE'"),
    ],
)
def test_a_mistake_that_would_silently_drop_a_machine_is_an_error(tmp_path, text, message):
    with pytest.raises(ConfigError, match=message):
        read(tmp_path, text)
