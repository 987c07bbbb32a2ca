"""Random weights, and a run that learns nothing, against the real gate, rating, canary and experiment."""

import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from managers.deciders.learning.rollback_manager import RollbackManager
from managers.deciders.learning.shadow_tournament import ShadowTournament
from managers.jobs.outcome_parser import parse_outcome
from ringrift_core.commands.net import create_net_file
from ringrift_core.evaluation.gate import ci_regression
from ringrift_core.evaluation.gate.roles import OpponentRole
from ringrift_core.evaluation.gate.thresholds import DEFAULT_THRESHOLDS
from ringrift_core.evaluation.matches.significance import compare_players
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.jobs import spec as specs
from ringrift_core.jobs.canary import run_canary_matches
from ringrift_core.jobs.experiment_trial import run_trial
from ringrift_core.jobs.gauntlet import run_gauntlet
from ringrift_core.jobs.rating import run_rating
from ringrift_core.jobs.training import run_training
from ringrift_core.jobs.verification import verify_guest_gauntlet
from ringrift_core.players.ladder import EXPERT_ELOS
from ringrift_core.players.names import expert_net_path
from ringrift_core.registry.model_files import file_sha256
from tests.support.builders import training_shards
from tests.support.builders.cluster_state import single_node
from tests.support.builders.settings import build_settings

GAME = "hex8_2p"
KEY = ConfigKey.parse(GAME)
EXPERT = expert_net_path(KEY)
SEED = 4  # with the solver, random weights of version 1 in both sizes beat the heuristic
# A net passes these two matchups in few games. They leave the thresholds of the ablations as they are.
EASY_BASELINES = "promotion: {random_win_rate: 0.3, heuristic_win_rate: 0.3}"


def run(job, spec):
    reports = []
    job(spec, reports.append, lambda: False)
    return reports[-1]


def train_without_learning(folder, parent):
    training_shards.shard(folder / "data")
    spec = training_shards.spec(folder / "data", folder / "run", steps=4)
    run(run_training, spec.model_copy(update={"parent": parent, "size": None, "learning_rate": 1e-9}))
    return folder / "run" / "candidate.pth"


@pytest.fixture(scope="module")
def nets(tmp_path_factory):
    folder = tmp_path_factory.mktemp("nets")
    create_net_file(folder / "random.pth", GAME, "1x16", SEED, version=1)
    create_net_file(folder / "lucky.pth", GAME, "nano", SEED, version=1)
    return {
        "random weights": folder / "random.pth",
        "lucky weights": folder / "lucky.pth",  # random too, but they beat the search without a net nine times in ten
        "unchanged expert": train_without_learning(tmp_path_factory.mktemp("expert"), EXPERT),
    }


def gauntlet_spec(folder, candidate, **more):
    return specs.GauntletSpec(
        kind="gauntlet", game=GAME, candidate=candidate, out=folder, work=folder / "work", seed=1, search=2, **more
    )


def test_the_bundled_net_passes_a_gauntlet_and_its_games_pass_an_audit(tmp_path):
    net = tmp_path / f"{file_sha256(EXPERT)}.pth"
    net.symlink_to(EXPERT)
    spec = gauntlet_spec(tmp_path, net, sims=8)  # the next test promotes it with the default search
    done = run(run_gauntlet, spec)
    assert [row["opponent"] for row in done["rows"]] == ["random", "heuristic", "no_solver", "no_net"]
    assert done["verdict"] == "passed"
    blocks = ((2, 0, 25), (3, 0, 25))
    audit = specs.GauntletVerificationSpec(gauntlet=spec, result=done["result"], verdict="passed", blocks=blocks)
    report = run(verify_guest_gauntlet, audit)
    assert report["fault"] == ""
    assert report["decisions"] > 0


def test_a_node_refuses_random_weights_and_promotes_the_expert(tmp_path, nets):
    config = tmp_path / "node.yaml"
    config.write_text(f"evaluation: {{rating_games: 2}}\n{EASY_BASELINES}")  # `promote` waits for the rating
    ringrift = Path(sys.executable).with_name("ringrift")
    promote = [ringrift, "promote", "--config", config, "--data-dir", tmp_path / "node"]
    for net, games, code in ((nets["random weights"], "26", 1), (EXPERT, "50", 0)):
        done = subprocess.run([*promote, "--model", net, "--games", games], capture_output=True, text=True, check=False)
        assert done.returncode == code, done.stdout + done.stderr
        assert code == 0 or "solver off" in done.stdout + done.stderr


def test_a_run_that_learns_nothing_does_not_replace_its_parent(tmp_path, nets):
    spec = gauntlet_spec(tmp_path, nets["unchanged expert"], champion=EXPERT, sims=16, games_max=178, qualify_games=0)
    last = run(run_gauntlet, spec)["rows"][-1]
    assert last["opponent"] == "champion"
    assert last["outcome"] != "passed"


def rate(folder, net, **more):
    spec = specs.RatingSpec(kind="rating", game=GAME, model=net, out=folder, work=folder, seed=1, **more)
    return run(run_rating, spec)


def test_random_weights_are_rated_far_below_the_bundled_net(tmp_path, nets):
    rating = rate(tmp_path, nets["lucky weights"], games=16)
    assert rating["elo"] + rating["margin"] < EXPERT_ELOS[GAME] - 200
    assert rating["vs_bundled"]["high"] < 0.5
    assert rating["fails_no_net_baseline"]


def test_a_run_that_learns_nothing_gains_no_elo(tmp_path, nets, monkeypatch):
    # The test of a node has the bundled net play the other ablation, whose games are slow.
    monkeypatch.setattr("ringrift_core.evaluation.gate.gauntlet.ablation_roles", lambda _: [OpponentRole.NO_SOLVER])
    rating = rate(tmp_path, nets["unchanged expert"], games=32, quick=True)
    assert abs(rating["elo"] - EXPERT_ELOS[GAME]) < 1.5 * rating["margin"]
    assert not rating["fails_no_net_baseline"]


def test_ringrift_gate_refuses_random_weights(nets):
    path = str(nets["random weights"])
    mode = ci_regression.GateThoroughness.CI
    matches = ci_regression.model_match_specs(KEY, path, mode, DEFAULT_THRESHOLDS)
    # In this mode the observed win rate decides, so a short match is no easier to fail than a long one.
    deciding = [replace(match, games=12) for match in matches if match.role is OpponentRole.NO_SOLVER]
    assert not ci_regression.run_gate(deciding, mode, 1, ci_regression.load_model_agent(path, KEY), print).passes


@pytest.mark.parametrize(("name", "commands"), [("random weights", ["roll_back"]), ("unchanged expert", [])])
def test_canaries_roll_back_a_worthless_champion_and_keep_an_equal_one(tmp_path, nets, name, commands):
    cluster = single_node()
    settings = build_settings()
    cluster.force_promote(file_sha256(EXPERT), file_sha256(nets[name]))
    (job,) = cluster.apply_decision(ShadowTournament(settings).decide(cluster.state, cluster.now))
    fields = job.task.model_dump() | {"model": nets[name], "opponents": [str(EXPERT)], "out": tmp_path, "sims": 16}
    cluster.complete(job.id, parse_outcome(job, run(run_canary_matches, specs.CanarySpec(**fields))))
    decision = RollbackManager(settings).decide(cluster.state, cluster.advance(settings.rollback.settling_seconds))
    assert [command.kind for command in decision.commands] == commands


def test_an_experiment_finds_random_weights_worse_and_an_unchanged_net_no_better(nets):
    players = [f"{net}:8" for net in (EXPERT, nets["random weights"], nets["unchanged expert"])]
    done = run(run_trial, specs.ExperimentTrialSpec(kind="trial", game=GAME, players=players, seed=1, blocks=24))
    assert [compare_players(counts, variants=2).verdict for counts in done["counts"]] == ["worse", "undecided"]
