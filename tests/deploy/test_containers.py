"""The Compose file and the Kubernetes manifests, checked by their own tools. `make containers` runs them."""

import json
import re
import shutil
import subprocess
from pathlib import Path
from types import SimpleNamespace

import pytest
import yaml
from typer.main import get_command

from p2p.cli import main, node
from tests.containers import specs
from tests.containers.api_server import run_api_server
from tests.support.system.prometheus_programs import require_program
from tests.tidy import ROOT

GUIDE = (ROOT / "docs/guide/service.md").read_text()
WORKLOADS = ("StatefulSet/ringrift", "Deployment/ringrift-worker", "Deployment/ringrift-serve")


@pytest.fixture(scope="module")
def project():
    return specs.render_compose()


@pytest.fixture(scope="module")
def resources():
    return specs.render_kubernetes()


@pytest.fixture(scope="module")
def kubectl(tmp_path_factory):
    with run_api_server(tmp_path_factory.mktemp("kubernetes")) as kubectl:
        kubectl("create", "namespace", "ringrift")
        kubectl("label", "namespace", "ringrift", "pod-security.kubernetes.io/enforce=restricted")
        yield kubectl


def parse_options(spec):
    """The options of a container's command, parsed by the real command line."""
    program, *arguments = spec.command[spec.command.index("--") + 1 :]
    command = get_command(node.app) if program == "ringrift-p2p" else get_command(main.app).commands[arguments.pop(0)]
    return command.make_context(program, arguments).params


def test_compose_nodes_advertise_the_names_that_their_peers_use(project):
    names = [name for name, service in project["services"].items() if "profiles" not in service]
    assert len(names) == 3
    for name in names:
        spec, build = specs.build_service_spec(project, name, specs.read_image()), project["services"][name]["build"]
        assert spec.environment["RINGRIFT_P2P_PEERS"].split(",") == names
        assert (spec.hostname, parse_options(spec)["advertise"]) == (name, f"{name}:8770")
        assert Path(build["context"], build["dockerfile"]).is_file()


def test_compose_refuses_to_start_without_tokens():
    with pytest.raises(AssertionError, match=r"set it in \.env"):
        specs.render_compose(variables={})


def test_the_move_server_follows_a_read_only_folder_and_accepts_only_this_machine():
    service = specs.render_compose("compose.serve.yaml", variables={**specs.DOT_ENV, "CHAMPIONS": "/srv/champions"})[
        "services"
    ]["serve"]
    options = parse_options(SimpleNamespace(command=[*service["entrypoint"], *service["command"]]))
    mount = service["volumes"][0]
    assert ([mount["target"]], mount["source"], mount["read_only"]) == (list(options["follow"]), "/srv/champions", True)
    assert [port["host_ip"] for port in service["ports"]] == ["127.0.0.1"]


def test_the_gpu_override_builds_one_node_with_cuda():
    service = specs.render_compose("compose.gpu.yaml")["services"]["node-1"]
    assert (service["build"]["args"]["TORCH_BUILD"], service.get("cpus")) == ("cuda", None)
    assert int(service["shm_size"]) >= 1 << 30


def test_the_monitoring_profile_mounts_valid_files(project):
    volumes = [volume for service in project["services"].values() for volume in service["volumes"]]
    sources = {volume["target"]: volume["source"] for volume in volumes if volume["type"] == "bind"}
    files = {target: yaml.safe_load(Path(source).read_text()) for target, source in sources.items()}
    (provider,) = files["/etc/grafana/provisioning/dashboards/ringrift.yaml"]["providers"]
    assert files[f"{provider['options']['path']}/ringrift.json"]["panels"]
    config = "/etc/prometheus/prometheus.yml"
    assert files[f"/etc/prometheus/{files[config]['rule_files'][0]}"]["groups"]
    subprocess.run([require_program("promtool"), "check", "config", "--syntax-only", sources[config]], check=True)


def test_the_api_server_accepts_the_manifests_and_their_pods_without_warnings(kubectl, resources):
    assert kubectl("apply", "--validate=strict", "-k", ROOT / "deploy/kubernetes").count("created") == len(resources)
    for name in WORKLOADS:  # the template of a StatefulSet is fully validated only as a pod
        workload = resources[name]["spec"]
        spec = workload["template"]["spec"]
        claims = [{"name": claim["metadata"]["name"]} for claim in workload.get("volumeClaimTemplates", ())]
        pod = {"apiVersion": "v1", "kind": "Pod", "metadata": resources[name]["metadata"]}
        kubectl("create", "-f-", stdin=json.dumps(pod | {"spec": spec | {"volumes": spec["volumes"] + claims}}))


@pytest.mark.parametrize(
    ("valid", "invalid", "error"),
    [("livenessProbe", "livelinessProbe", "unknown field"), ("NonRoot: true", "NonRoot: false", "PodSecurity")],
)
def test_the_api_server_finds_a_planted_mistake(kubectl, resources, valid, invalid, error):
    manifest = yaml.safe_dump(resources[WORKLOADS[1]]).replace(valid, invalid).replace("ringrift-worker", "planted")
    with pytest.raises(AssertionError, match=error):
        kubectl("create", "--validate=strict", "--dry-run=server", "-f-", stdin=manifest)


def test_the_overlay_of_the_guide_is_valid(kubectl, tmp_path):
    shutil.copytree(ROOT / "deploy/kubernetes", tmp_path / "deploy/kubernetes")
    (tmp_path / "site").mkdir()
    (tmp_path / "site/kustomization.yaml").write_text(re.search(r"```yaml\n(.*?)```", GUIDE, re.DOTALL)[1])
    output = kubectl("apply", "--dry-run=server", "--output=yaml", "-k", tmp_path / "site")
    assert set(re.findall(r" image: (\S+)", output)) == {re.search(r"docker push (\S+)", GUIDE)[1]}


def test_voters_find_each_other_before_they_are_ready(resources):
    voters = resources[WORKLOADS[0]]
    service = voters["spec"]["serviceName"]
    assert voters["spec"]["podManagementPolicy"] == "Parallel"
    assert resources[f"Service/{service}"]["spec"]["publishNotReadyAddresses"]
    names = [f"ringrift-{index}.{service}" for index in range(voters["spec"]["replicas"])]
    voter, worker = (parse_options(specs.build_pod_spec(resources[name], "ringrift-0")) for name in WORKLOADS[:2])
    assert voter["peers"] == worker["peers"] == ",".join(names)
    assert (voter["advertise"], voter["bootstrap_expect"]) == (f"{names[0]}:8770", 3)
    assert "node.non_voter=true" in worker["assignments"]


def test_each_service_and_budget_selects_one_workload(resources):
    labels = [resources[name]["spec"]["template"]["metadata"]["labels"] for name in WORKLOADS]
    for name, resource in resources.items():
        selector = resource["spec"]["selector"]
        assert sum(selector.get("matchLabels", selector).items() <= pod.items() for pod in labels) == 1, name


@pytest.mark.parametrize("workload", WORKLOADS)
def test_commands_parse_and_read_the_secret_that_the_guide_creates(resources, workload):
    spec = specs.build_pod_spec(resources[workload], "pod")
    keys = set(re.findall(r"/run/secrets/ringrift/([\w-]+)", str(parse_options(spec))))
    secret = spec.mounts["/run/secrets/ringrift"]
    assert (len(keys), secret.mode) == (2, 0o440)
    assert keys <= secret.files.keys() <= set(re.findall(r"--from-literal=([\w-]+)", GUIDE))
