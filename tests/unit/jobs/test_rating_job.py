"""The rating job, from its task to its outcome, with a few real games."""

import re
from dataclasses import replace
from itertools import count

import pytest

from managers.jobs.outcome_parser import parse_outcome
from managers.jobs.spec_builder import build_job_spec
from managers.machine.node_folder import NodeFolder
from managers.state.records.ladder_ratings import RatingBaseline, RatingLink, RatingTask
from ringrift_core.config.environment import SPARE_CORES
from ringrift_core.errors import InvalidArgumentError
from ringrift_core.evaluation.gate.verification import check_match
from ringrift_core.evaluation.matches.match_file import read_rated_matches
from ringrift_core.evaluation.ratings import champion_rating
from ringrift_core.evaluation.ratings.estimates import EloEstimate
from ringrift_core.evaluation.ratings.strangers import list_strangers
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.jobs import rating
from ringrift_core.jobs.spec import RatingSpec
from ringrift_core.players.factory import load_agent
from ringrift_core.players.ladder import REFERENCE, ladder_rungs
from ringrift_core.players.names import EXPERT_V1, EXPERT_V2, expert_net_path
from ringrift_core.system.worker_threads import map_in_threads
from tests.support.builders.cluster_state import A, B, StateBuilder, rating_outcome
from tests.unit.evaluation.match_fixtures import weak

GAME = "square8_2p"
FIGURES = {"elo", "margin", "games", "vs_bundled"}


def prepare(root, **changes):
    folder = NodeFolder(root)
    folder.net(A).parent.mkdir(parents=True)
    for net, name in (A, EXPERT_V1), (B, EXPERT_V2):
        folder.net(net).symlink_to(expert_net_path(ConfigKey.parse(GAME), name))
    cluster = StateBuilder()
    task = RatingTask(game=GAME, model=A, bundled=EXPERT_V2, games=2, no_net_baseline=False, seed=1)
    job = cluster.job(cluster.enqueue(task.model_copy(update=changes)))
    return job, build_job_spec(job, folder, cores=1, seed=1).model_copy(update={"deterministic": True})


def play(spec, stopped=lambda: False):
    reports = []
    rating.run_rating(spec, reports.append, stopped)
    return reports[-1]


def load_with_short_search(player, key, **options):
    """Storing and resuming do not depend on how long the nets search."""
    agent = load_agent(re.sub(r":[1-9]\d*", ":2", player), key, **options)
    return replace(agent, identity=load_agent(player, key, **options).identity)


def test_a_rating_stores_its_games_and_resumes_without_playing_them_again(tmp_path, monkeypatch):
    monkeypatch.setattr(rating, "load_agent", load_with_short_search)
    job, spec = prepare(tmp_path)
    decisions = count()
    assert play(spec, lambda: next(decisions) > 3) == {"event": "stopped"}
    done = play(spec)
    outcome = parse_outcome(job, done)
    matches = {match.agents[1].name: match for match in read_rated_matches(spec.out)}
    check_match(matches[REFERENCE])
    assert outcome.games == sum(len(match.games) for match in matches.values())
    assert outcome.vs_bundled.wins == sum(game.winner == 0 for game in matches[REFERENCE].games)
    assert play(spec, lambda: True) == done


def test_a_link_plays_like_a_rung_and_adds_its_error(tmp_path, monkeypatch):
    (reference,) = (rung for rung in ladder_rungs(GAME) if rung.name == REFERENCE)
    # The error of a link does not depend on how long the nets search.
    monkeypatch.setattr(rating, "NET_SIMS", 2)
    rung = replace(reference, name=f"{EXPERT_V2}:2")
    monkeypatch.setattr(rating, "ladder_rungs", lambda _game: [rung])
    monkeypatch.setattr(rating, "find_expert_line", lambda _game, _name: rung)
    _, spec = prepare(tmp_path, links=(RatingLink(sha256=B, elo=reference.elo, margin=10_000),))
    assert play(spec)["margin"] > 5000


@pytest.mark.parametrize(("baseline_elo", "has_gained"), [(0, True), (5000, False)])
def test_strangers_meet_a_champion_and_its_baseline_only_after_a_gain(tmp_path, monkeypatch, baseline_elo, has_gained):
    monkeypatch.setattr(champion_rating, "rate_against_nearest", play_only_the_bundled_net)
    baseline = RatingBaseline(sha256=B, **rating_outcome(baseline_elo, wins=1).model_dump(include=FIGURES))
    job, spec = prepare(tmp_path, baselines=(baseline,), stranger_games=4)
    done = play(spec)
    outcome = parse_outcome(job, done)
    results = [outcome.vs_strangers, *outcome.baseline_strangers.values()]
    expected = [(list_strangers(GAME), 4)] * 2 if has_gained else [None]
    assert [result and (result.strangers, result.games) for result in results] == expected
    assert done["model"] not in outcome.baseline_strangers
    assert play(spec, lambda: True) == done


def test_spare_cores_do_not_change_a_rating(tmp_path, monkeypatch):
    thread_counts = []

    def count_threads(work, tasks, threads):
        thread_counts.append(threads)
        return map_in_threads(work, tasks, threads)

    def play_until_the_end(_opponents, bundled, games, play_chunk, quick):
        while 2 * sum(play_chunk(bundled)) < games:
            pass
        return EloEstimate(elo=2000, margin=50)

    monkeypatch.setattr(rating, "load_agent", load_with_short_search)
    monkeypatch.setattr(champion_rating, "rate_against_nearest", play_until_the_end)
    monkeypatch.setattr(rating, "map_in_threads", count_threads)
    monkeypatch.setattr(rating, "CHUNK_GAMES", 2)
    baseline = RatingBaseline(sha256=B, **rating_outcome(0, wins=1).model_dump(include=FIGURES))
    journals = []
    for cores in "12":
        monkeypatch.setenv(SPARE_CORES, cores)
        _, spec = prepare(tmp_path / cores, games=6, baselines=(baseline,), stranger_games=4)
        assert play(spec)["event"] == "done"
        journals.append((spec.work / rating.CHUNKS_FILE).read_text().splitlines()[1:])
    assert journals[0] == journals[1]
    assert thread_counts[:2] == [2, 2]  # against the bundled net, and then the strangers


def play_only_the_bundled_net(_opponents, bundled, _games, play_chunk, quick):
    play_chunk(bundled)
    return EloEstimate(elo=2000, margin=50)


def test_an_unknown_bundled_net_is_refused(tmp_path):
    with pytest.raises(InvalidArgumentError, match="expert-v99 is not on this release's ladder"):
        play(prepare(tmp_path, bundled="expert-v99")[1])


@pytest.mark.parametrize(
    ("quick", "passes", "shares"), [(True, True, [0.8, rating.SHARE_MAX]), (False, False, [0.2, 0.3])]
)
def test_a_match_grows_by_chunks_to_whole_blocks_and_reports_its_progress(tmp_path, monkeypatch, quick, passes, shares):
    def play_two_chunks(opponents, bundled, _games, play_chunk, quick):
        assert opponents[f"link.pth:{rating.NET_SIMS}"].elo == 3000
        assert [sum(play_chunk(bundled)) for _ in range(2)] == [2, 3]
        return EloEstimate(elo=1000, margin=50)

    monkeypatch.setattr(champion_rating, "rate_against_nearest", play_two_chunks)
    monkeypatch.setattr(rating, "load_agent", lambda *_, **__: weak())
    monkeypatch.setattr(rating, "_passes_ablations", lambda *_: passes)
    monkeypatch.setattr(rating, "CHUNK_GAMES", 4)
    monkeypatch.setattr(rating, "NEAREST", 3)
    links = [{"net": "link.pth", "elo": 3000, "margin": 10}]
    spec = RatingSpec(
        kind="rating",
        game="hex8_2p",
        model="net.pth",
        links=links,
        games=5,
        quick=quick,
        out=tmp_path,
        work=tmp_path,
        seed=1,
    )
    reports = []
    rating.run_rating(spec, reports.append, lambda: False)
    *progress, done = reports
    assert [report["share"] for report in progress] == shares
    assert (done["games"], done["vs_bundled"]["even_share"], done["fails_no_net_baseline"]) == (6, 0.5, not passes)
