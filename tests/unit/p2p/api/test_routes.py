"""Who may use which route."""

from itertools import product

import pytest

from p2p.api.routes import ROUTES, allowed_methods, find_route, is_route_allowed
from p2p.auth.principals import Principal

A, V, W, O, N = Principal.ADMIN, Principal.VOTER, Principal.WORKER, Principal.OBSERVER, Principal.ANYBODY  # noqa: E741
L = Principal.VIEWER  # who looks
ANYBODY = (
    ("GET", "/health"),
    ("GET", "/health/"),
    ("GET", "/livez"),
    ("GET", "/readyz"),
    ("GET", f"/package/{'a' * 64}"),
    ("GET", "/"),
    ("GET", "/dashboard"),
    ("GET", "/dashboard/main.js"),
    ("GET", "/dashboard/vendor/preact.mjs"),
    ("GET", "/dashboard/0123456789abcdef/main.js"),
    ("GET", "/dashboard/0123456789abcdef/vendor/preact.mjs"),
    ("GET", "/session"),
    ("POST", "/session"),
    ("DELETE", "/session"),
    ("POST", "/cluster/proof"),
)
VIEWERS = (
    "/config/cluster", "/config/history", "/experiments", "/experiments/1", "/experiments/1/curves",
    "/status", "/metrics", "/events", "/jobs", "/jobs/17", "/models", f"/models/{'a' * 64}", "/nodes", "/elo",
    "/openapi.json", "/advice", "/jobs/17/log", "/jobs/17/curve", "/games", "/games/live", "/games/live/1",
    "/curves/hex8_2p", "/curves/hex8_2p/csv", "/curves/hex8_2p/tensorboard",
    "/usage", "/nodes/n/usage", "/jobs/17/log-tails",
    "/games/1", "/costs", "/summary", f"/models/{'a' * 64}/gate", f"/models/{'a' * 64}/lineage",
    f"/models/{'a' * 64}/against/{'b' * 64}", "/curves", "/lessons",
)  # fmt: skip
READERS = ("/config", "/nodes/n/log", "/play", "/play/players", "/play/1", "/players", f"/champions/{'a' * 64}")
PLAYERS = (
    *(("POST", path) for path in ("/move", "/analysis", "/position")),
    ("POST", "/play"),
    *(("POST", f"/play/1/{it}") for it in ("ply", "undo", "takeback", "resign", "hint", "save")),
    *(("POST", f"/{it}/1") for it in ("lessons", "reviews", "puzzles")),
    ("DELETE", "/play/1"),
)
WATCHERS = (
    "/admin/promote", "/admin/promote/3", "/admin/rollback", "/admin/rollback/hex8_2p", "/admin/daemons",
    "/admin/tokens", "/admin/sync", "/admin/state", "/admin/scheduling",
)  # fmt: skip
ADMINS = (
    "/admin/config", "/admin/config/undo", "/admin/config/games", "/admin/notify/test",
    "/admin/experiments", *(f"/admin/experiments/1/{action}" for action in ("cancel", "adopt", "undo")),
    "/admin/promote", "/admin/distribute-model", "/admin/rollback", "/admin/halt", "/admin/resume", "/admin/sync",
    "/admin/daemons/sync/restart", "/events", "/admin/rollback/hex8_2p/baseline", "/admin/tokens",
    "/admin/nodes/n/drain", "/admin/nodes/n/pause", "/admin/nodes/n/resume", "/admin/nodes/n/remove",
    "/admin/jobs/17/cancel", "/admin/train", "/admin/budget",
    "/admin/selfplay", "/admin/jobs/cleanup", "/admin/export",
)  # fmt: skip
FETCHERS = ("/manifest", f"/blobs/{'a' * 64}", f"/blobs/{'a' * 64}/chunks")
PATHS = (
    {route: {A, V, W, O, L, N} for route in ANYBODY}
    | {("GET", path): {A, V, W, O, L} for path in VIEWERS}
    | {("GET", path): {A, V, W, O} for path in READERS}
    | {route: {A, V, W, O} for route in PLAYERS}
    | {("GET", path): {A, V, W} for path in FETCHERS}
    | {("GET", path): {A, O} for path in WATCHERS}
    | {("POST", path): {A} for path in ADMINS}
    | {("GET", "/cluster/watch"): {V, W}, ("POST", "/cluster/propose"): {V, W}, ("POST", "/cluster/heartbeat"): {V, W}}
    | {("POST", path): {A, O} for path in ("/cluster/adopt", "/cluster/join")}
    | {("GET", path): {A, V, W, O} for path in ("/cluster/who", "/cluster/voters")}
    | {
        ("GET", "/cluster/standing"): {V, W},
        ("GET", "/cluster/digests"): {V, W},
        ("POST", "/cluster/reach"): {A, V, W, O},
    }
    | {("GET", path): {V, W} for path in ("/cluster/relay", "/cluster/relay/n")}
    | {("POST", "/cluster/pause"): {V}, ("GET", "/cluster/gossip"): {V, W}, ("POST", "/cluster/event"): {V, W}}
    | {("POST", f"/admin/uploads{rest}"): {A} for rest in ("", "/1", "/1/complete")}
    | {("POST", f"/admin/models{rest}"): {A} for rest in ("", "/1/label", "/1/dry-run")}
    | {("DELETE", "/admin/uploads/1"): {A}}
    | {route: {A, V, W, O} for route in (("POST", "/models/1/fetch"), ("GET", "/models/1/file"))}
    | {("POST", "/cluster/notifications"): {V, W}}
    | {("POST", f"/cluster/games/{'a' * 64}"): {V, W}, ("POST", "/cluster/shards"): {V, W}}
    | {("GET", f"/cluster/{what}"): {V, W} for what in ("shards", "traffic", "spending")}
    | {("POST", f"/cluster/{what}"): {V, W} for what in ("handover", "audits", "log-tails/17", "rental-check")}
    | {(method, "/cluster/runs/training-1"): {V, W} for method in ("GET", "POST")}
    | {("GET", "/cluster/runs/training-1/group"): {V, W}}
    | {("POST", "/cluster/runs/training-1/rounds"): {V, W}}
    | {("POST", f"/blobs/{'a' * 64}/parent"): {V, W}, ("GET", "/cluster/rental"): {V, W}}
    | {("GET", "/cluster/rental-deadline"): {V, W}}
)


def test_the_whole_table():
    assert len(PATHS) == len(ROUTES)
    for (method, path), principals in PATHS.items():
        assert {it for it in Principal if is_route_allowed(method, path, it)} == principals, (method, path)


def test_every_other_method_of_every_path_is_for_nobody():
    methods = {"GET", "POST", "PUT", "DELETE", "PATCH", "OPTIONS", "TRACE", "CONNECT", "get", ""}
    for method, (_, path) in product(methods, PATHS):
        if (method, path) not in {*PATHS, ("DELETE", "/play/players")}:  # which is an id there
            assert not any(is_route_allowed(method, path, it) for it in Principal), (method, path)


@pytest.mark.parametrize(
    "path",
    [
        "", "//", "*", "health", "/status/", "//health", "/Health", "/health\n", "/health?x", "/health#x", "/jobs/",
        "/jobs/a/b", "/jobs/..", "/jobs/.", "/jobs/%2e", "/jobs/a%2fb", "/jobs/é", "/jobs/a b", "/jobs/" + "x" * 129,
        "/admin", "/admin/daemons/a", "/admin/daemons/../halt", "/admin/daemons//x", "http://h/health", "/{id}",
        "/" + "x" * 5000,
    ],
)  # fmt: skip
def test_what_is_not_in_the_table_nobody_may(path: str):
    assert not any(is_route_allowed(method, path, it) for method in ("GET", "POST", "DELETE") for it in Principal)
    assert allowed_methods(path) == []


def test_a_head_is_a_get_and_methods_are_told():
    assert find_route("HEAD", "/status") == find_route("GET", "/status")
    assert allowed_methods("/admin/promote") == ["GET", "HEAD", "POST"]
    assert allowed_methods("/session") == ["DELETE", "GET", "HEAD", "POST"]
