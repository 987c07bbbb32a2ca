"""Translates the Containerfile, Compose services and pod templates into what a container runtime would run."""

import json
import os
import re
import subprocess
import sys
from dataclasses import dataclass, field, replace
from pathlib import Path

import yaml

from tests.support.system.skips import CONDA_TOOLS, skip_missing
from tests.tidy import ROOT

TOOLS = Path(os.environ.get("CONTAINER_TOOLS", Path(sys.prefix) / "containers")) / "bin"
ADMIN_TOKEN, CLUSTER_TOKEN, CALLER_TOKEN = (f"{role}-token-0123456789" for role in ("admin", "cluster", "caller"))
SECRET = {"admin-token": ADMIN_TOKEN, "cluster-token": CLUSTER_TOKEN, "serve-tokens": f"website {CALLER_TOKEN}"}
DOT_ENV = {"RINGRIFT_ADMIN_TOKEN": ADMIN_TOKEN, "RINGRIFT_CLUSTER_AUTH_TOKEN": CLUSTER_TOKEN}


@dataclass(frozen=True)
class Mount:
    """A volume: `persistent`, `ephemeral`, `secret` with its files, or `bind` with its source."""

    kind: str
    files: dict[str, str] = field(default_factory=dict)
    mode: int = 0o444
    source: str = ""


@dataclass(frozen=True)
class ContainerSpec:
    """One container; the defaults are those of an engine."""

    command: list[str]
    environment: dict[str, str]
    user: tuple[int, int]
    workdir: str = "/"
    health_check: list[str] = field(default_factory=list)
    hostname: str = ""
    mounts: dict[str, Mount] = field(default_factory=dict)  # by path in the container
    fs_group: int | None = None
    read_only: bool = False
    cpus: float | None = None
    memory_bytes: int | None = None
    grace_s: float = 10.0
    pre_stop: list[str] = field(default_factory=list)
    probes: dict[str, dict] = field(default_factory=dict)  # by kind, as in Kubernetes, with the `port` as a number


def find_tool(name):
    """A program from tests/get_container_tools.sh; without it the test fails in CI, and is skipped elsewhere."""
    if not (TOOLS / name).exists():
        skip_missing(name, CONDA_TOOLS)
    return TOOLS / name


def run_tool(name, *arguments, environment=None, stdin=""):
    """Run a tool without the user's configuration, engine or cluster, and return its output; warnings are errors."""
    isolated = {"HOME": str(TOOLS), "DOCKER_CONFIG": str(TOOLS), "DOCKER_HOST": f"unix://{TOOLS}/none"}
    command, environment = [find_tool(name), *arguments], isolated | (environment or {})
    result = subprocess.run(command, env=environment, input=stdin, capture_output=True, text=True, check=False)
    assert (result.returncode, result.stderr) == (0, ""), result.stderr
    return result.stdout


def render_compose(*overrides, variables=DOT_ENV):
    """The output of `docker-compose config`, with all profiles."""
    files = [f"--file={ROOT}/deploy/compose/{name}" for name in ("compose.yaml", *overrides)]
    options = [*files, f"--env-file={os.devnull}", "--profile=*"]
    return json.loads(run_tool("docker-compose", *options, "config", "--format=json", environment=variables))


def render_kubernetes(folder=ROOT / "deploy/kubernetes"):
    """The output of `kubectl kustomize`, by KIND/NAME."""
    resources = yaml.safe_load_all(run_tool("kubectl", "kustomize", folder))
    return {f"{resource['kind']}/{resource['metadata']['name']}": resource for resource in resources}


def read_image(*derived):
    """The container of the node's image, or of an image on top of it, without options."""
    text = "".join((ROOT / name).read_text() for name in ("deploy/Containerfile", *derived)).replace("\\\n", "")
    last = dict(re.findall(r"^([A-Z]+) (.*)", text, re.MULTILINE))
    variables = dict(pair.split("=") for pair in last["ENV"].replace("$PATH", "/usr/sbin:/usr/bin").split())
    return ContainerSpec(
        command=json.loads(last["ENTRYPOINT"]),
        environment={"HOME": re.search(r"--home-dir (\S+)", text)[1], **variables},
        user=tuple(map(int, last["USER"].split(":"))),
        workdir=last["WORKDIR"],
        health_check=json.loads(last["HEALTHCHECK"].partition("CMD")[2]),
    )


def build_service_spec(project, name, image):
    """The container of a Compose service."""
    service = project["services"][name]
    mounts = {entry.partition(":")[0]: Mount("ephemeral") for entry in service.get("tmpfs", ())}
    for volume in service["volumes"]:
        mounts[volume["target"]] = Mount("bind" if volume["type"] == "bind" else "persistent", source=volume["source"])
    if names := [secret["source"] for secret in service.get("secrets", ())]:
        mounts["/run/secrets"] = Mount(
            "secret", {key: DOT_ENV[project["secrets"][key]["environment"]] for key in names}
        )
    minutes, seconds = re.fullmatch(r"(?:(\d+)m)?(\d+)s", service.get("stop_grace_period", "10s")).groups("0")
    return replace(
        image,
        command=[*(service.get("entrypoint") or image.command), *service["command"]],
        environment=image.environment | service.get("environment", {}),
        hostname=service.get("hostname", "0123456789ab"),
        mounts=mounts,
        read_only=service.get("read_only", False),
        cpus=service.get("cpus"),
        grace_s=60 * int(minutes) + int(seconds),
    )


def build_pod_spec(workload, name):
    """The container of a pod of a StatefulSet or a Deployment."""
    image, pod = read_image(), workload["spec"]["template"]["spec"]
    (container,) = pod["containers"]
    assert pod["enableServiceLinks"] is False, "the variables of Services are not emulated"
    fields = {"metadata.name": name, "metadata.namespace": workload["metadata"]["namespace"]}
    variables = {
        entry["name"]: entry.get("value") or fields[entry["valueFrom"]["fieldRef"]["fieldPath"]]
        for entry in container.get("env", ())
    }
    volumes = {volume["name"]: _build_mount(volume) for volume in pod["volumes"]}
    for claim in workload["spec"].get("volumeClaimTemplates", ()):
        volumes[claim["metadata"]["name"]] = Mount("persistent")
    ports = {port["name"]: port["containerPort"] for port in container["ports"]}
    probes = {kind: container[f"{kind}Probe"] for kind in ("startup", "liveness", "readiness")}
    security, limits = pod["securityContext"], container["resources"]["limits"]
    command = [*container.get("command", image.command), *container["args"]]
    return replace(
        image,
        command=[re.sub(r"\$\((\w+)\)", lambda match: variables[match[1]], word) for word in command],
        environment=image.environment | variables,
        user=(security["runAsUser"], security["runAsGroup"]),
        hostname=name,
        mounts={mount["mountPath"]: volumes[mount["name"]] for mount in container["volumeMounts"]},
        fs_group=security["fsGroup"],
        read_only=container["securityContext"]["readOnlyRootFilesystem"],
        cpus=float(limits["cpu"]) if "cpu" in limits else None,
        memory_bytes=int(limits["memory"].removesuffix("Gi")) << 30,
        grace_s=pod["terminationGracePeriodSeconds"],
        pre_stop=container["lifecycle"]["preStop"]["exec"]["command"] if "lifecycle" in container else [],
        probes={kind: probe | {"port": ports[probe["httpGet"]["port"]]} for kind, probe in probes.items()},
    )


def _build_mount(volume):
    if "emptyDir" in volume:
        return Mount("ephemeral")
    secret = volume["secret"]
    files = {item["path"]: SECRET[item["key"]] for item in secret["items"]} if "items" in secret else SECRET
    return Mount("secret", files, secret.get("defaultMode", 0o644))
