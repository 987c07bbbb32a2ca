"""Defines and reads all environment variables of RingRift; no other module reads the environment.

A node also accepts these variables from a file (readers/env_file.py). An empty variable counts as not set. A
variable that overrides a setting has the default of that setting (schema.py). Imports only the standard library,
because the kernel cache needs its folder before anything else is loaded.
"""

import os
import re
import stat
import tempfile
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from difflib import get_close_matches
from pathlib import Path
from unicodedata import normalize
from urllib.parse import urlsplit

COUNT_DIGITS_MAX = 9
PORT_DIGITS_MAX = 5
PORT_MAX = 65_535
SECONDS_MAX = 86_400
SIMILARITY_MIN = 0.8  # an unknown name at least this similar counts as misspelt; 1 is equality
SHOWN_CHARS_MAX = 60  # longest value that a message shows in full
FALLBACK_CACHE = f"ringrift-cache-{os.getuid()}"  # folder in the system's folder for temporary files
COMMENT = re.compile(r"(^|\s)#.*")
SERVICE_LINK = re.compile(r"(\w+?)_(SERVICE_HOST|(SERVICE_)?PORT(_\w+)?)")
WHITESPACE = " \t\r\n\f\v\u00a0\ufeff"  # white space that files for shells and containers may leave around a value
NO_HOME = Path("/nonexistent")  # the home folder of users without one
LOCAL_CLUSTER_NODE = "RINGRIFT_LOCAL_CLUSTER_NODE"  # set by `up` for its nodes, which get no secrets of the machine
SPARE_CORES = "RINGRIFT_JOB_SPARE_CORES"  # set by a node for its matches, not by users
MOVE_PRECISION = "RINGRIFT_MOVE_PRECISION"
DEFAULT_URL = "http://localhost:8770"
URL_VARIABLES = ("RINGRIFT_P2P_URL", "P2P_ORCHESTRATOR_URL", "RINGRIFT_COORDINATOR_URL")  # in order of precedence
# For each provider: the variable with the public address, and the prefix of those with the public ports
PROVIDER_VARIABLES = (("PUBLIC_IPADDR", "VAST_TCP_PORT_"), ("RUNPOD_PUBLIC_IP", "RUNPOD_TCP_PORT_"))

Value = bool | int | float | str


class ConfigError(Exception):
    """A setting has an invalid value; the message names the valid ones. Several errors have one line each."""


@contextmanager
def catch_config_error(errors: list[str]) -> Iterator[None]:
    """Add a ConfigError to a list instead of raising it, so that the user can fix all errors at once."""
    try:
        yield
    except ConfigError as error:
        errors.append(str(error))


def raise_collected_errors(errors: list[str]) -> None:
    """Raise one ConfigError for the collected errors, if there are any."""
    if errors:
        raise ConfigError("\n".join(errors))


@dataclass(frozen=True, slots=True)
class EnvValueType:
    """A type of values for variables."""

    description: str  # the allowed values in words; completes "use ..." in error messages
    parse: Callable[[str], Value]  # parses a string; ValueError when it is invalid


def _parse_boolean(text: str) -> bool:
    words = {"true": True, "1": True, "yes": True, "on": True, "false": False, "0": False, "no": False, "off": False}
    if text.strip().lower() not in words:
        raise ValueError(text)
    return words[text.strip().lower()]


def _parse_fraction(text: str) -> float:
    share = float(text)
    if not 0 < share < 1:
        raise ValueError(text)
    return share


def _parse_count(text: str) -> int:
    if not (text.isascii() and text.isdecimal() and len(text) <= COUNT_DIGITS_MAX and int(text) > 0):
        raise ValueError(text)
    return int(text)


def _parse_port(text: str) -> int:
    if not (text.isascii() and text.isdecimal() and len(text) <= PORT_DIGITS_MAX and 1 <= int(text) <= PORT_MAX):
        raise ValueError(text)
    return int(text)


def _parse_seconds(text: str) -> float:
    seconds = float(text)
    if not 1 <= seconds <= SECONDS_MAX:
        raise ValueError(text)
    return seconds


def _parse_url(text: str) -> str:
    parts = urlsplit(text)
    if parts.scheme not in {"http", "https"} or not parts.hostname or parts.port == 0:
        raise ValueError(text)
    if parts.username or parts.password or parts.query or parts.fragment or not text.isprintable() or " " in text:
        raise ValueError(text)
    return text.rstrip("/")


def _require_true(text: str) -> bool:
    if not _parse_boolean(text):
        raise ValueError(text)
    return True


def _parse_node_name(text: str) -> str:
    if not re.fullmatch("[A-Za-z0-9][A-Za-z0-9._-]{0,63}", text):
        raise ValueError(text)
    return text


def _parse_precision(text: str) -> str:
    if text.lower() not in {"auto", "fp32"}:
        raise ValueError(text)
    return text.lower()


BOOLEAN = EnvValueType("true or false", _parse_boolean)
SHARE = EnvValueType("a fraction between 0 and 1, such as 0.85", _parse_fraction)
COUNT = EnvValueType("a number of games, such as 50", _parse_count)
NAME = EnvValueType(
    "a name of up to 64 letters, digits, dots, dashes and underscores, starting with a letter or digit",
    _parse_node_name,
)
PORT = EnvValueType(f"a port from 1 to {PORT_MAX}", _parse_port)
SECONDS = EnvValueType(f"a number of seconds from 1 to {SECONDS_MAX}, such as 300", _parse_seconds)
URL = EnvValueType("a URL such as http://localhost:8770, without a user, a query or a fragment", _parse_url)
ONLY_TRUE = EnvValueType("true, or remove the variable", _require_true)
PRECISION = EnvValueType("auto or fp32", _parse_precision)
ADDRESSES = EnvValueType("addresses such as gpu-1:8770,gpu-2:8770", str)
ADDRESS = EnvValueType("an address such as 0.0.0.0", str)
TEXT = EnvValueType("any text", str)


@dataclass(frozen=True, slots=True)
class EnvVariable:
    """An environment variable."""

    meaning: str
    kind: EnvValueType
    setting: str | None = None  # dotted path of the setting that it overrides
    default: str = ""  # the default in words, for a variable that overrides no setting
    secret: bool = False  # read by `read_secret` only; never part of a setting, a message or a job's environment


VARIABLES = {
    "RINGRIFT_NODE_ID": EnvVariable("name of this node", NAME, "node.node_id"),
    "RINGRIFT_P2P_PORT": EnvVariable("port of this node", PORT, "node.port"),
    "RINGRIFT_P2P_HOST": EnvVariable("address that this node listens on", ADDRESS, "node.host"),
    "RINGRIFT_P2P_PEERS": EnvVariable("nodes to contact first", ADDRESSES, "node.peers"),
    "RINGRIFT_P2P_ADVERTISE": EnvVariable(
        "HOST or HOST:PORT at which other nodes reach this one", ADDRESS, "node.advertise"
    ),
    "RINGRIFT_IS_COORDINATOR": EnvVariable(
        "run no jobs on this node, and prefer it as a voter in leader elections", BOOLEAN, "node.coordinator"
    ),
    "RINGRIFT_SWIM_ENABLED": EnvVariable(
        "take part in gossip; otherwise this node reports only to the leader", BOOLEAN, "node.swim_enabled"
    ),
    "RINGRIFT_RAFT_ENABLED": EnvVariable(
        "use Raft for consensus; false is allowed only for a node without peers", BOOLEAN, "node.raft_enabled"
    ),
    "RINGRIFT_EXTRACTED_LOOPS": EnvVariable(
        "only true is accepted, because every loop always runs as a supervised service", ONLY_TRUE, default="true"
    ),
    "USE_P2P_ORCHESTRATOR": EnvVariable(
        "accepted and ignored: a node coordinates with its peers if `node.peers` is set", BOOLEAN, default="not set"
    ),
    "RINGRIFT_P2P_URL": EnvVariable(
        "URL of the node that client commands contact", URL, default="`P2P_ORCHESTRATOR_URL`"
    ),
    "P2P_ORCHESTRATOR_URL": EnvVariable("the same", URL, default="`RINGRIFT_COORDINATOR_URL`"),
    "RINGRIFT_COORDINATOR_URL": EnvVariable("the same", URL, default=f"`{DEFAULT_URL}`"),
    "RINGRIFT_DISTRIBUTION_TIMEOUT": EnvVariable(
        "seconds that a promotion waits for its net to be distributed",
        SECONDS,
        "promotion.distribution_timeout_seconds",
    ),
    "RINGRIFT_DISABLE_LOCAL_TASKS": EnvVariable(
        "coordinate and monitor, but start no jobs on this machine", BOOLEAN, "node.disable_local_tasks"
    ),
    "RINGRIFT_AUTO_PROMOTE": EnvVariable(
        "promote nets that pass the gauntlet; false: wait for manual promotion", BOOLEAN, "promotion.auto_promote"
    ),
    "RINGRIFT_SKIP_GAUNTLET": EnvVariable(
        "promote every candidate without a gauntlet", BOOLEAN, "promotion.skip_gauntlet"
    ),
    "RINGRIFT_SYNC_STAGING": EnvVariable(
        "copy each new champion to the staging folder", BOOLEAN, "promotion.sync_staging"
    ),
    "RINGRIFT_PROMOTION_RANDOM_WIN_RATE": EnvVariable(
        "share of two-player games that a candidate must win against random, with statistical confidence",
        SHARE,
        "promotion.random_win_rate",
    ),
    "RINGRIFT_PROMOTION_HEURISTIC_WIN_RATE": EnvVariable(
        "the same against heuristic-v1", SHARE, "promotion.heuristic_win_rate"
    ),
    "RINGRIFT_PROMOTION_VS_PREVIOUS_WIN_RATE": EnvVariable(
        "share of two-player games that a candidate must win against the champion, with statistical confidence",
        SHARE,
        "promotion.vs_previous_win_rate",
    ),
    "RINGRIFT_GAUNTLET_GAMES": EnvVariable(
        "minimum number of games against each gauntlet opponent before a decision", COUNT, "evaluation.games"
    ),
    "RINGRIFT_DEBUG": EnvVariable("log extra details for debugging", BOOLEAN, "monitoring.debug"),
    "RINGRIFT_CACHE_DIR": EnvVariable(
        "folder for compiled kernels",
        TEXT,
        default="`ringrift` in `$XDG_CACHE_HOME` or `~/.cache`, or in the temporary folder if there is no home folder",
    ),
    MOVE_PRECISION: EnvVariable(
        "precision of champions and `expert` in served moves, hints and games on the dashboard: `auto` is int8 on a "
        "CPU where that is fast and accurate",
        PRECISION,
        default="`auto`",
    ),
    "RINGRIFT_ADMIN_TOKEN": EnvVariable(
        "token that authorizes changes; takes precedence over `node.admin_token_file`",
        TEXT,
        default="not set",
        secret=True,
    ),
    "RINGRIFT_CLUSTER_AUTH_TOKEN": EnvVariable(
        "token that nodes need to join the cluster, or a comma-separated list: the node sends the first and "
        "accepts any; takes precedence over `node.cluster_token_file`",
        TEXT,
        default="not set",
        secret=True,
    ),
    "RINGRIFT_CLUSTER_AUTH_TOKEN_FILE": EnvVariable("file that contains that token", TEXT, "node.cluster_token_file"),
    "RINGRIFT_SERVE_NOTIFY_URL": EnvVariable(
        "URL to which `ringrift serve` posts its problems, or a comma-separated list",
        TEXT,
        default="not set",
        secret=True,
    ),
    "VAST_API_KEY": EnvVariable(
        "API key of a Vast.ai account; lets this node rent machines", TEXT, default="not set", secret=True
    ),
    "RUNPOD_API_KEY": EnvVariable("the same for Runpod", TEXT, default="not set", secret=True),
    "RINGRIFT_UNIFIED_LOOP_LEGACY": EnvVariable(
        "accepted and ignored: `ringrift loop` supports `--halt` and `--resume` without it", TEXT, default="not set"
    ),
}
SECRETS = tuple(name for name, variable in VARIABLES.items() if variable.secret)
RENTED_MACHINE_SECRETS = ("CONTAINER_API_KEY", "RENTAL_KEY", "RENTAL_TOKEN")  # its own API key and its join token
_secret_values: set[str] = set()  # see `mark_as_secret`; like the environment, it belongs to the whole process
WIN_RATE_VARIABLES = {
    "random": "RINGRIFT_PROMOTION_RANDOM_WIN_RATE",
    "heuristic": "RINGRIFT_PROMOTION_HEURISTIC_WIN_RATE",
    "champion": "RINGRIFT_PROMOTION_VS_PREVIOUS_WIN_RATE",
}


def format_for_message(value: object) -> str:
    """Format a value as one short line for a message, hiding the user and password of an address."""
    if isinstance(value, str):
        value = _redact_userinfo(value)
        return repr(value) if len(value) <= SHOWN_CHARS_MAX else f"{value[:SHOWN_CHARS_MAX]!r}..."
    text = _redact_userinfo(repr(value))
    return text if len(text) <= SHOWN_CHARS_MAX else f"{text[:SHOWN_CHARS_MAX]}..."


def _redact_userinfo(text: str) -> str:
    """Hide everything before the last `@`, which may be a password; the scheme of a URL stays."""
    if "@" not in text:
        return text
    scheme, slashes, _ = text.partition("@")[0].partition("//")
    return f"{scheme if slashes else ''}{slashes}...@{text.rpartition('@')[2]}"


def clean_env_value(text: str) -> str:
    """A value without surrounding white space, comments and quotes."""
    return strip_quotes(COMMENT.sub("", text).strip(WHITESPACE))


def strip_quotes(text: str) -> str:
    """A string without its surrounding pair of quotes, if any."""
    return text[1:-1] if len(text) > 1 and text[0] == text[-1] and text[0] in "\"'" else text


def copy_environment() -> dict[str, str]:
    """A copy of this process's environment."""
    return dict(os.environ)


def replace_environment(environment: Mapping[str, str]) -> None:
    """Give this process exactly these variables."""
    os.environ.clear()
    os.environ.update(environment)


def read_variable(name: str, environment: Mapping[str, str]) -> Value | None:
    """The value of a variable, None when it is not set; ConfigError when it is invalid."""
    assert name not in SECRETS, name
    text = environment.get(name, "")
    kind = VARIABLES[name].kind
    value = text if kind is TEXT else normalize("NFKC", clean_env_value(text))
    if not value or _is_k8s_service_link(name, environment):
        return None
    try:
        return kind.parse(value)
    except ValueError:
        raise ConfigError(f"{name} is {format_for_message(text)}; use {kind.description}") from None


def _is_k8s_service_link(name: str, environment: Mapping[str, str]) -> bool:
    """Whether Kubernetes has injected a variable: a Service `ringrift-p2p` sets RINGRIFT_P2P_PORT=tcp://IP:PORT."""
    match = SERVICE_LINK.fullmatch(name)
    return match is not None and environment.get(f"{match[1]}_PORT", "").startswith("tcp://")


def iter_env_overrides(environment: Mapping[str, str]) -> Iterator[tuple[str, str, Value]]:
    """Yield the name, setting path and value of each variable that overrides a setting.

    Raises ConfigError if a variable is invalid.
    """
    for name, variable in VARIABLES.items():
        value = None if variable.secret else read_variable(name, environment)
        if variable.setting is not None and value is not None:
            yield name, variable.setting, value


def read_secret(name: str, environment: Mapping[str, str]) -> str | None:
    """The value of a secret variable, None when it is not set. Never show, store or pass it to a child process."""
    assert name in SECRETS, name
    return clean_env_value(environment.get(name, "")) or None


def mark_as_secret(values: Iterable[str]) -> None:
    """Treat every variable that contains one of these values as a secret, whatever its name."""
    _secret_values.update(values)


def without_secrets(environment: Mapping[str, str]) -> dict[str, str]:
    """Return the variables that a child process may get."""
    secret_values = tuple(_secret_values)  # another thread may add some
    return {
        name: value
        for name, value in environment.items()
        if name not in SECRETS + RENTED_MACHINE_SECRETS and not any(secret in value for secret in secret_values)
    }


def export_secrets(secrets: Mapping[str, str]) -> bool:
    """Add the secret variables that this process lacks to its environment; returns whether there were any."""
    if LOCAL_CLUSTER_NODE in os.environ:
        return False
    missing = {name: text for name, text in secrets.items() if read_secret(name, os.environ) is None}
    os.environ.update(missing)
    return bool(missing)


def url_conflict_warnings(environment: Mapping[str, str]) -> list[str]:
    """Warnings about variables that name another node than the one that clients contact."""
    cleaned_urls = {name: clean_env_value(environment.get(name, "")).rstrip("/") for name in URL_VARIABLES}
    urls = {name: url for name, url in cleaned_urls.items() if url}
    effective_name = next(iter(urls), "")
    return [
        f"{name} is ignored, because {effective_name} has another URL"
        for name, url in urls.items()
        if url != urls[effective_name]
    ]


def environment_warnings(environment: Mapping[str, str]) -> list[str]:
    """Warnings about variables that are set but ignored, and about names that look misspelt."""
    warnings = []
    if environment.get("RINGRIFT_UNIFIED_LOOP_LEGACY"):
        warnings.append("RINGRIFT_UNIFIED_LOOP_LEGACY is ignored: it is no longer needed")
    if environment.get("USE_P2P_ORCHESTRATOR"):
        warnings.append("USE_P2P_ORCHESTRATOR is ignored: a node coordinates with its peers whenever node.peers is set")
    for name in sorted(environment):
        if name.startswith("RINGRIFT_") and name not in VARIABLES and not _is_k8s_service_link(name, environment):
            suggestions = get_close_matches(name, VARIABLES, n=1, cutoff=SIMILARITY_MIN)
            if suggestions:
                warnings.append(f"{format_for_message(name)} is ignored; did you mean {suggestions[0]}?")
    return warnings


def cache_dir() -> Path:
    """Return the folder for files that can be rebuilt. A user without a home folder gets `fallback_cache_dir`."""
    explicit_folder = os.environ.get("RINGRIFT_CACHE_DIR")
    xdg_cache = os.environ.get("XDG_CACHE_HOME")
    try:
        if explicit_folder:
            return Path(strip_quotes(explicit_folder)).expanduser()
        if xdg_cache:
            return Path(xdg_cache) / "ringrift"
        home = Path.home()
    except RuntimeError:  # neither HOME nor the system's list of users names a folder
        home = NO_HOME
    home_cache = home / ".cache" / "ringrift"
    if home.is_dir():
        return home_cache
    return fallback_cache_dir() or home_cache


def fallback_cache_dir() -> Path | None:
    """A cache folder among the system's temporary files; None when it cannot be made or other users can write to it.

    The cache holds compiled code that is executed, so other users must not be able to add files.
    """
    try:
        path = Path(tempfile.gettempdir()) / FALLBACK_CACHE
        path.mkdir(mode=0o700, exist_ok=True)
        info = path.lstat()
        if stat.S_ISDIR(info.st_mode) and info.st_uid == os.getuid() and info.st_mode & 0o077 == stat.S_IRWXG:
            path.chmod(0o700)  # Kubernetes' fsGroup opens every folder of a volume to the pod's group
            info = path.lstat()
    except OSError:
        return None
    is_private = stat.S_ISDIR(info.st_mode) and info.st_uid == os.getuid() and not info.st_mode & 0o022
    return path if is_private else None


def ensure_temporary_folder(data_dir: Path) -> None:
    """Where no folder for temporary files can be written, have this process and its children use `data_dir/tmp`."""
    try:
        tempfile.gettempdir()
    except FileNotFoundError:
        folder = data_dir.absolute() / "tmp"
        with suppress(OSError):  # the code that needs the data folder reports what is wrong with it
            folder.mkdir(mode=0o700, parents=True, exist_ok=True)
            os.environ["TMPDIR"] = str(folder)


def visible_gpus() -> str | None:
    """`CUDA_VISIBLE_DEVICES`: the GPUs that this process may use. None means all, an empty text none."""
    return os.environ.get("CUDA_VISIBLE_DEVICES")


def provider_public_address(port: int) -> str | None:
    """The public HOST:PORT of a port of this rented container, from its provider's variables; None if unset.

    The public port differs from the local one, and an outgoing connection does not reveal it.
    """
    for host_variable, port_prefix in PROVIDER_VARIABLES:
        address = os.environ.get(host_variable, "").strip()
        public_port = os.environ.get(f"{port_prefix}{port}", "").strip()
        if address and public_port.isdecimal():
            return f"[{address}]:{public_port}" if ":" in address else f"{address}:{public_port}"
    return None


def onednn_isa_max() -> str:
    """The newest CPU instruction set that oneDNN may use, from either of its own variables; "" means any."""
    return os.environ.get("ONEDNN_MAX_CPU_ISA") or os.environ.get("DNNL_MAX_CPU_ISA") or ""


def spare_core_count() -> int:
    """The cores on which this process may evaluate nets while other jobs leave them idle; 1 outside such a job."""
    return int(os.environ.get(SPARE_CORES, "1"))


def disable_openmp_spinning() -> None:
    """Make waiting OpenMP threads sleep instead of spin, unless the user has set `OMP_WAIT_POLICY`.

    A spinning thread may occupy the core that the thread it waits for needs. Call this before torch is imported.
    """
    os.environ.setdefault("OMP_WAIT_POLICY", "PASSIVE")


def allow_all_gpu_queues() -> None:
    """Let CUDA use 32 hardware queues instead of 8, unless the user has chosen. Call this before CUDA starts.

    Streams that share a queue can wait for each other.
    """
    os.environ.setdefault("CUDA_DEVICE_MAX_CONNECTIONS", "32")


def runtime_dir() -> Path | None:
    """This user's folder for sockets (`$XDG_RUNTIME_DIR`), None when the system has none."""
    folder = os.environ.get("XDG_RUNTIME_DIR")
    return Path(folder) if folder else None


def p2p_url(environment: Mapping[str, str] | None = None) -> str:
    """The URL of the node that clients contact, without a slash at the end; ConfigError when a variable has no URL."""
    variables = os.environ if environment is None else environment
    urls = (read_variable(name, variables) for name in URL_VARIABLES)
    return next((str(url) for url in urls if url is not None), DEFAULT_URL)


def win_rate_overrides() -> dict[str, float]:
    """The win rates that are set for promotions, by opponent (random, heuristic, champion)."""
    rates = ((opponent, read_variable(name, os.environ)) for opponent, name in WIN_RATE_VARIABLES.items())
    return {opponent: float(rate) for opponent, rate in rates if rate is not None}


def gauntlet_games_min() -> int | None:
    """The least number of games against each opponent of a gauntlet, None when the variable is not set."""
    games = read_variable("RINGRIFT_GAUNTLET_GAMES", os.environ)
    return None if games is None else int(games)
