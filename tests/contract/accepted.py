"""Where this version differs from a release, and what the scenario leaves out.

docs/design/compatibility.md says which differences may be listed here.
"""

from tests.contract.differences import Accepted

JOB_KINDS = ("selfplay", "training", "gauntlet", "part", "canary")

ACCEPTED = {
    "stored": (
        Accepted(
            ("0.1.0", "0.2.0"),
            "Unsafe: a local nginx forwards any visitor's request in HTTP/1.0, so such requests need a token.",
            {f"access: GET {path} (HTTP/1.0)": {"status": 401} for path in ("/status", "/metrics", "/config")},
        ),
        Accepted(
            ("0.2.0",),
            "Unsafe: an invited guest is a stranger's machine, whichever release created its token.",
            {"invited_guest: the guest trains or tests nets": {"value .": False}},
        ),
        Accepted(
            ("0.1.0", "0.2.0", "0.3.0"),
            "This number restores net 3 in 0.1 and 0.2, but net 2 in 0.3. The command requires a digest instead.",
            {
                "version_numbers: ringrift promote --rollback --game hex8_2p --to-version 2 --json --data-dir node": {
                    "exit": 2
                },
                "version_numbers: champion (after --to-version 2)": {"value .": "$net4"},
            },
        ),
        Accepted(
            ("0.1.0", "0.2.0"),
            "As in 0.3, requests from before a restart are listed too. Every release allows null in these fields.",
            {
                "promotions: GET /admin/promote": {
                    "fields requests[].result canonical_path": "null|string",
                    "fields requests[].result replaces": "null|string",
                }
            },
        ),
        Accepted(
            ("0.3.0",),
            "As in 0.1 and 0.2, a promotion request is shown as it was sent, is listed at once and counts from 1.",
            {
                "promotions: POST /admin/promote {'model_path': 'models/net9.pth', 'board_type': 'hex8', "
                "'num_players': 2, 'force': True, 'reason': 'nightly build'}": {
                    "value request.model_path": "models/net9.pth"
                },
                "promotions: an accepted request is listed at once": {"value .": True},
                "promotions: GET /admin/promote/$number": {
                    "value request.force": True,
                    "value request.reason": "nightly build",
                    "value request.model_path": "models/net9.pth",
                },
                "promotions: GET /admin/promote/1": {"status": 200},
            },
        ),
        Accepted(
            ("0.3.0",),
            "As in 0.1 and 0.2, an impossible rollback is a conflict, for which the client returns success=False.",
            {
                'rollbacks: POST /admin/rollback {"model_id": "hex8_2p", "to_version": $version}': {"status": 409},
                "rollbacks: POST /admin/rollback {'model_id': 'hex8_2p', 'to_sha256': '$net9'}": {"status": 409},
                "rollbacks: POST /admin/rollback {'model_id': 'hex8_2p', 'to_sha256': '$candidate'}": {"status": 409},
                "rollbacks: POST /admin/rollback {'model_id': 'hex8_2p', 'to_sha256': '$unknown'}": {"status": 409},
                "rollbacks: RollbackManager().rollback_model('hex8_2p', to_version=$version)": {"raises": None},
            },
        ),
    ),
    "new_node": (
        Accepted(
            ("0.1.0", "0.2.0"),
            "As in 0.3, a setting that the loop tunes is 'auto' in JSON. A number would not be the value in use.",
            {
                "routes: GET /config": {
                    "fields settings.selfplay sims": "string",
                    "fields settings.training batch_size": "string",
                    "fields settings.training steps": "string",
                    "fields settings.jobs gpu_slots_per_device": "string",
                    **{f"fields settings.jobs.memory_gb_max {kind}": "string" for kind in JOB_KINDS},
                }
            },
        ),
    ),
    "library": (
        Accepted(
            ("0.2.0", "0.3.0", "0.4.0", "0.5.0"),
            "It has the Python that this release needs. The earlier tag also moved to each new Debian release.",
            {"settings: profile local": {"rental.image": "docker.io/library/python:3.14-slim-trixie"}},
        ),
        Accepted(
            ("0.1.0", "0.2.0", "0.3.0", "0.4.0"),
            "Tuning: a longer imitation of the heuristic gives no clearly stronger first net.",
            {"settings: profile local": {"selfplay.bootstrap_games": 1500, "training.bootstrap_steps": 300}},
        ),
        Accepted(
            ("0.1.0", "0.2.0", "0.3.0", "0.4.0"),
            "Tuning: a young net learns faster from shorter and more frequent runs.",
            {"settings: profile local": {"training.trigger_threshold_games": 300}},
        ),
        Accepted(
            ("0.1.0",),
            "Later releases have other defaults, and the latest ones apply.",
            {
                "settings: profile local": {
                    "selfplay.bootstrap_sims": 0,
                    "training.size": "auto",
                    "training.root_share": 0.05,
                    "training.precision": "auto",
                }
            },
        ),
        Accepted(
            ("0.2.0",),
            "0.3 has another default, and the latest one applies.",
            {"settings: profile local": {"training.size": "auto"}},
        ),
        Accepted(
            ("0.2.0", "0.3.0"),
            "0.4 has another default, and the latest one applies. The budget and the other limits still hold.",
            {"settings: profile local": {"rental.nodes_per_check": 1000}},
        ),
        Accepted(
            ("0.1.0", "0.2.0", "0.4.0"),
            "As in 0.3 and 0.5, these settings are the text 'auto' in Python. Arithmetic works with them, but a "
            "function that checks the type, such as DataLoader or np.sqrt, needs int(value). "
            "No type serves all releases.",
            {
                "settings: profile local": {
                    "selfplay.sims": "auto",
                    "training.steps": "auto",
                    "training.batch_size": "auto",
                    "jobs.gpu_slots_per_device": "auto",
                    **{f"jobs.memory_gb_max.{kind}": "auto" for kind in JOB_KINDS},
                }
            },
        ),
        Accepted(
            ("0.3.0",),
            "As in the other releases, programs can do arithmetic with settings on 'auto'.",
            {"settings: compute_with_settings": {"raises": None}},
        ),
        Accepted(
            ("0.1.0", "0.2.0", "0.3.0", "0.4.0", "0.5.0"),
            "Tuning: the plan chooses when a run starts, in every profile but the demo.",
            {"settings: profile production": {"training.trigger_threshold_games": 300}},
        ),
        Accepted(
            ("0.2.0", "0.3.0", "0.4.0", "0.5.0"),
            "Tuning: with the canaries, matches then take at most a fifth of the time.",
            {"settings: profile local": {"evaluation.time_share": 0.15}},
        ),
        Accepted(
            ("0.2.0", "0.3.0"),
            "As in 0.1, these names work on a node's own thread and do not raise.",
            {
                "programs: run_a_node": {
                    "value should_rollback": False,
                    "value last_evaluation": None,
                    "value get_daemon_status": True,
                }
            },
        ),
    ),
}

# Undocumented members of results in 0.1 to 0.3 that 0.4.0 lacks, and that have no counterpart. Never add to this list.
LOST_BEFORE_0_4 = (
    "ClusterState.has_net", "ClusterTokens.own_role", "ClusterTokens.role_of", "Credentials.revealed",
    "EventRouter.watch", "JobActivity.gpu", "Memory", "ModelFileFinding.is_trouble", "ModelFiles.keep_backup",
    "ModelFiles.put_canonical", "Net.adapted", "NetEvaluator.forward", "NetEvaluator.send", "Pipeline.desk",
    "Pipeline.findings", "Pipeline.heard", "Pipeline.identity", "Pipeline.kept", "Pipeline.own_machine",
    "Pipeline.sightings", "Pipeline.unfit", "Pipeline.view", "Pipeline.waits", "Resources.lacks", "Restart", "Seen.at",
    "Seen.games_per_h", "Seen.sightings", "Seen.silent_s", "Service.ready_on_beat", "Service.restart",
    "Service.start_timeout_s", "Sessions.principal_of", "Sight.elsewhere", "Sight.findings", "Sight.installed",
    "Sight.requests", "Sight.seen", "Sightings.machines", "Sightings.seen", "State.STARTING",
)  # fmt: skip

NOT_COVERED = {
    "Only nodes call these; tests/soak/upgrade.py runs nodes of two releases together.": (
        "POST /cluster/adopt", "POST /cluster/join", "POST /cluster/proof", "POST /cluster/reach",
    ),
    "Only the same version uses these: its backups, its dashboard and the machines that it rents.": (
        "GET /admin/state", "GET /dashboard/{version}/{file}", "GET /dashboard/{version}/vendor/{file}",
        "GET /package/{digest}", "ringrift-p2p guard", "GET /experiments/{id}/curves",
    ),
    "These measure the machine or compile for it, which takes too long for this test.": (
        "ringrift bench search", "ringrift bench selfplay", "ringrift bench train", "ringrift warmup",
    ),
    "Its findings and exit code depend on the machine.": ("ringrift-p2p doctor",),
}  # fmt: skip
