"""Names of the OS modules that a Python may lack are used only behind `hasattr` or `getattr`.

A Python has the constants and calls of the system that it was built on. conda's is built on a very old Linux, so a
check of `sys.platform` is not enough.
"""

import ast
import shutil
import subprocess
from collections.abc import Iterator

import pytest

from tests.tidy import PACKAGES, ROOT, sources

# Add a name only if both macOS and Linux 2.6.32 with glibc 2.12 have it.
PORTABLE = {
    "errno": """EACCES EADDRINUSE EADDRNOTAVAIL EAGAIN EDQUOT EEXIST EINVAL EIO ENOENT ENOMEM ENOPROTOOPT ENOSPC ENOSYS
        ENOTDIR ENOTSUP ENOTTY EOPNOTSUPP EPERM EROFS""",
    "fcntl": "LOCK_EX LOCK_NB LOCK_SH LOCK_UN fcntl flock",
    "mmap": "ACCESS_READ MAP_PRIVATE mmap",
    "os": """O_APPEND O_CLOEXEC O_CREAT O_EXCL O_NONBLOCK O_RDONLY O_RDWR O_WRONLY R_OK WNOHANG W_OK X_OK _exit access
        close cpu_count devnull dup dup2 environ fdopen fsencode fstat fsync ftruncate getpgid getpgrp getpid getppid
        getsid getuid kill killpg link listdir nice open path pathsep pipe pread pwrite read replace scandir statvfs
        strerror symlink utime wait4 waitpid waitstatus_to_exitcode write stat ST_RDONLY
        EX_TEMPFAIL stat_result walk fork setpgid waitid P_PID WEXITED WNOWAIT""",
    "resource": "RLIMIT_NOFILE RLIM_INFINITY RUSAGE_CHILDREN RUSAGE_SELF getrlimit getrusage setrlimit",
    "select": "select",
    "selectors": "DefaultSelector EVENT_READ",
    "signal": """SIGCONT SIGHUP SIGINT SIGKILL SIGSTOP SIGTERM SIGUSR1 SIGUSR2 SIG_BLOCK SIG_DFL SIG_IGN SIG_SETMASK
        SIG_UNBLOCK Signals default_int_handler getsignal pthread_sigmask signal""",
    "socket": """AF_INET AF_INET6 AF_UNIX AI_PASSIVE IPPROTO_TCP MSG_PEEK SHUT_RDWR SHUT_WR SOCK_DGRAM SOCK_STREAM
        SOL_SOCKET SO_KEEPALIVE SO_REUSEADDR create_connection create_server getaddrinfo gethostname
        AF_UNSPEC AI_NUMERICHOST AI_NUMERICSERV EAI_AGAIN AddressFamily gaierror
        inet_ntop recv_fds send_fds socket socketpair SOCK_SEQPACKET""",
    "termios": "",
    "time": "CLOCK_MONOTONIC clock_gettime monotonic perf_counter process_time sleep time",
}
COMES_WITH = {"POLLERR": "poll", "POLLHUP": "poll"}


def find_unguarded(source: str) -> list[str]:
    """The names outside PORTABLE that are used without a `hasattr` for them in the same function."""
    tree = ast.parse(source)
    imports = [alias for node in ast.walk(tree) if isinstance(node, ast.Import) for alias in node.names]
    modules = {alias.asname or alias.name: alias.name for alias in imports if alias.name in PORTABLE}

    def visit(node: ast.AST, function: ast.AST | None) -> Iterator[tuple[str, str, ast.AST | None]]:
        match node:
            case ast.FunctionDef() | ast.AsyncFunctionDef():
                function = node
            case ast.Attribute(ast.Name(module), name) if module in modules:
                yield modules[module], name, function
            case ast.ImportFrom(module, aliases) if module in PORTABLE:
                yield from ((module, alias.name, None) for alias in aliases)
        for child in ast.iter_child_nodes(node):
            yield from visit(child, function)

    return [
        f"{module}.{name}"
        for module, name, function in visit(tree, None)
        if name not in PORTABLE[module].split()
        and not (function and f"hasattr({module}, '{COMES_WITH.get(name, name)}')" in ast.unparse(function))
    ]


def test_optional_names_are_guarded():
    texts = {path.relative_to(ROOT): path.read_text("utf-8") for path in sources(*PACKAGES, "deploy")}
    statements = [f"{keyword} {module}" for keyword in ("import", "from") for module in PORTABLE]
    importers = [path for path, text in texts.items() if any(statement in text for statement in statements)]
    assert [f"{path}: {name}" for path in importers for name in find_unguarded(texts[path])] == []


def test_this_python_has_the_portable_names():
    for module, names in PORTABLE.items():
        assert set(names.split()) - set(dir(__import__(module))) == set()


@pytest.mark.parametrize(
    ("source", "names"),
    [
        ("import os\nos.pidfd_open(os.getpid())", ["os.pidfd_open"]),
        ("import socket as s\ns.TCP_CORK", ["socket.TCP_CORK"]),
        ("from time import CLOCK_TAI, sleep", ["time.CLOCK_TAI"]),
        ("import os\ndef f(): hasattr(os, 'splice')\ndef g(): os.splice()", ["os.splice"]),
        ("import os\ndef f(): hasattr(os, 'splice') and os.splice()", []),
    ],
)
def test_the_check_can_fail(source, names):
    assert find_unguarded(source) == names


def test_git_for_windows_checks_out_unix_line_ends_and_leaves_nets_alone(tmp_path):
    files = {"install.sh": b"a\n", "Makefile": b"a\n", "net.pth": b"\0\r\n\n"}
    shutil.copy(ROOT / ".gitattributes", tmp_path)
    for name, content in files.items():
        (tmp_path / name).write_bytes(content)
    for command in ("init", "add .", "checkout-index --all --prefix=out/"):
        subprocess.run(["git", "-c", "core.autocrlf=true", *command.split()], cwd=tmp_path, check=True)
    assert {name: (tmp_path / "out" / name).read_bytes() for name in files} == files
