"""Loading: who says what, whose word counts, and what is said of mistakes."""

from pathlib import Path

import pytest

from ringrift_core.config.environment import ConfigError
from ringrift_core.config.loading import LoadedSettings, load_settings, parse_override
from ringrift_core.config.readers.strict_yaml import FILE_BYTES_MAX
from ringrift_core.config.schema import Settings
from ringrift_core.config.settings_catalog import all_settings
from tests.tidy import ROOT


@pytest.fixture
def said(tmp_path: Path):
    """Loads a text as the file `loop.yaml`."""

    def said(text: str | bytes, **arguments) -> LoadedSettings:
        path = tmp_path / "loop.yaml"
        path.write_bytes(text if isinstance(text, bytes) else text.encode())
        arguments.setdefault("environment", {})
        return load_settings(path, **arguments)

    return said


@pytest.fixture
def refused(said, tmp_path: Path):
    """The message with which a text is refused, without the folder."""

    def refused(text: str | bytes, **arguments) -> str:
        with pytest.raises(ConfigError) as raised:
            said(text, **arguments)
        assert "\n" not in str(raised.value)
        return str(raised.value).replace(f"{tmp_path}/", "")

    return refused


def test_nothing_said_gives_the_defaults():
    loaded = load_settings(environment={})
    assert loaded.settings == Settings()
    assert loaded.provenance == dict.fromkeys(all_settings(), "default")
    assert loaded.remarks == ()


def test_the_later_source_goes_before_the_earlier_one(said, tmp_path: Path):
    path, file = "evaluation.games", "profile: demo\nevaluation:\n  games: 70\n"
    demo = load_settings(profile="demo", environment={})
    assert demo.provenance["selfplay.bootstrap_games"] == "profile demo"
    assert demo.settings.selfplay.bootstrap_games != Settings().selfplay.bootstrap_games
    by_file = said(file)
    assert (by_file.settings.evaluation.games, by_file.provenance[path]) == (70, f"{tmp_path}/loop.yaml:3")
    assert by_file.provenance["selfplay.bootstrap_games"] == "profile demo"
    by_variable = said(file, environment={"RINGRIFT_GAUNTLET_GAMES": "80"})
    assert (by_variable.settings.evaluation.games, by_variable.provenance[path]) == (80, "RINGRIFT_GAUNTLET_GAMES")
    by_hand = said(file, environment={"RINGRIFT_GAUNTLET_GAMES": "80"}, overrides={path: 90})
    assert (by_hand.settings.evaluation.games, by_hand.provenance[path]) == (90, "command line")


def test_a_file_goes_before_its_profile(said):
    loaded = said("profile: production\nsafety: {min_memory_gb: 8}\n")
    assert loaded.settings.profile == "production"
    assert loaded.settings.safety.min_memory_gb == 8


def test_a_profile_asked_for_goes_before_that_of_the_file(said):
    assert said("profile: demo", profile="production").settings.safety.min_memory_gb == 64
    assert said("profile: demo", overrides={"profile": "production"}).settings.profile == "production"


@pytest.mark.parametrize("name", ["local", "demo", "improve", "production"])
def test_every_profile_loads_and_names_no_profile(name):
    loaded = load_settings(profile=name, environment={})
    assert loaded.settings.profile == name
    text = (ROOT / "config" / "profiles" / f"{name}.yaml").read_text()
    assert "profile:" not in text


def test_production_needs_64_gb_and_local_nothing():
    assert load_settings(profile="production", environment={}).settings.safety.min_memory_gb == 64
    assert load_settings(environment={}).settings.safety.min_memory_gb == 0


def test_the_documented_file_writes_down_what_holds_without_it():
    loaded = load_settings(ROOT / "config" / "unified_loop.yaml", environment={})
    assert loaded.settings == Settings()
    assert sum(source != "default" for source in loaded.provenance.values()) >= 15


def test_the_names_of_the_documents_are_understood(said):
    loaded = said(
        """
training: {trigger_threshold_games: 300, min_interval_seconds: 1200, batch_size: 128, ema_decay: 0.99}
evaluation: {shadow_interval_seconds: 900, shadow_games_per_config: 10}
promotion: {auto_promote: false, max_promotions_per_day: 15}
curriculum:
  adaptive: false
  rebalance_interval_seconds: 60
  max_weight_multiplier: 2.0
  min_weight_multiplier: 0.5
  ema_alpha: 0.2
safety: {min_memory_gb: 64, max_consecutive_failures: 5}
metrics_port: 9191
configurations:
  - board_type: 'square8'
    num_players: [2, 3]
  - board_type: hexagonal
    num_players: 4
"""
    ).settings
    training, curriculum = loaded.training, loaded.curriculum
    assert (training.trigger_threshold_games, training.min_interval_seconds) == (300, 1200)
    assert (training.batch_size, training.ema_decay) == (128, 0.99)
    assert (loaded.evaluation.shadow_interval_seconds, loaded.evaluation.shadow_games_per_config) == (900, 10)
    assert (loaded.promotion.auto_promote, loaded.promotion.max_promotions_per_day) == (False, 15)
    assert (curriculum.adaptive, curriculum.rebalance_seconds) == (False, 60)
    assert (curriculum.weight_max, curriculum.weight_min, curriculum.ema_alpha) == (2, 0.5, 0.2)
    assert (loaded.safety.min_memory_gb, loaded.safety.max_consecutive_failures) == (64, 5)
    assert loaded.node.metrics_port == 9191
    assert loaded.games == ("square8_2p", "square8_3p", "hexagonal_4p")


def test_an_empty_file_and_empty_sections_say_nothing(said):
    for text in ("", "# nothing\n", "training:\nevaluation: {}\n", "\ufefftraining:\n"):
        assert said(text).settings == Settings()


def test_numbers_and_folders_as_people_write_them(said):
    loaded = said(
        "training: {learning_rate: 1e-3, steps: 1_000}\nnode: {data_dir: ~/rings}\nselfplay: {full_share: null}"
    ).settings
    assert (loaded.training.learning_rate, loaded.training.steps) == (0.001, 1000)
    assert loaded.node.data_dir == Path.home() / "rings"
    assert loaded.selfplay.full_share is None


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("training:\n  batch_sise: 3", "loop.yaml:2: unknown setting 'training.batch_sise'; did you mean "
         "training.batch_size?"),
        ("trainig: {}", "loop.yaml:1: unknown setting 'trainig'; did you mean training?"),
        ("batch_size: 3", "loop.yaml:1: unknown setting 'batch_size'; did you mean training.batch_size?"),
        ("safety: {zzz: 3}", "loop.yaml:1: unknown setting 'safety.zzz'; safety has min_memory_gb, "
         "max_consecutive_failures"),
        ("slurm: {options: [a b]}", "loop.yaml:1: slurm.options is ['a b']; use a list such as "
         "['--partition=gpu', '--gres=gpu:1', '--time=60']"),
        ("execution_backend: moon", "loop.yaml:1: execution_backend is 'moon'; use auto, local or slurm"),
        ("profile: prod", "loop.yaml:1: unknown profile 'prod'; use local, demo, improve or production"),
        ("profile: [demo]", "loop.yaml:1: unknown profile ('demo',); use local, demo, improve or production"),
        ("training: 3", "loop.yaml:1: training is a section; put its settings under it, each as NAME: VALUE"),
        ("training:\n  batch_size: many", "loop.yaml:2: training.batch_size is 'many'; use a whole number from 2 to "
         "65536 or auto"),
        ("training: {batch_size: 1}", "loop.yaml:1: training.batch_size is 1; use a whole number from 2 to 65536 or "
         "auto"),
        ("training: {steps: yes}", "loop.yaml:1: training.steps is true; use a whole number from 0 to 10000000 or "
         "auto"),
        ("training: {steps: }", "loop.yaml:1: training.steps is null; use a whole number from 0 to 10000000 or auto"),
        ("training: {steps: {a: 1}}", "loop.yaml:1: training.steps is {'a': 1}; use a whole number from 0 to 10000000 "
         "or auto"),
        ("promotion: {auto_promote: 2}", "loop.yaml:1: promotion.auto_promote is 2; use true or false"),
        ("promotion: {random_win_rate: 85}", "loop.yaml:1: promotion.random_win_rate is 85; use a number above 0 and "
         "below 1"),
        ("training: {passes: .nan}", "loop.yaml:1: training.passes is '.nan'; use a number above 0 and at most 1000"),
        ("training: {passes: .inf}", "loop.yaml:1: training.passes is '.inf'; use a number above 0 and at most 1000"),
        ("node: {data_dir: ''}", "loop.yaml:1: node.data_dir is ''; use a folder"),
        ("node: {data_dir: [3]}", "loop.yaml:1: node.data_dir is [3]; use a folder"),
        ("node: {data_dir: $HOME}", "loop.yaml:1: node.data_dir is '$HOME'; variables are not expanded in settings; "
            "use ~ for the home folder, or a full path"),
        ("node: {data_dir: \u201cx\u201d}", "loop.yaml:1: node.data_dir is '\u201cx\u201d'; typographic quotes would "
         "become part of the name; put a folder in straight quotes, or use none"),
        ("games: [hex8_2p, hex8_2p]", "loop.yaml:1: games is ['hex8_2p', 'hex8_2p']; list each game only once"),
        ("games: [hex8_2p]\nconfigurations: [{board_type: hex8, num_players: 2}]",
         "loop.yaml:2: configurations is already set in loop.yaml:1; keep one of them"),
        ("selfplay: {previous_share: 0.6}\n\ntraining:\nselfplay.heuristic_share: 0.5",
         "loop.yaml:1, loop.yaml:4: selfplay: previous_share and heuristic_share add up to more than 1; lower one of "
         "them"),
        ("training: {steps: 1}\ntraining.steps: 2", "loop.yaml:2: training.steps is already set in loop.yaml:1; keep "
         "one of them"),
    ],
)  # fmt: skip
def test_a_mistake_is_one_line_that_says_where_and_what_to_write(refused, text, message):
    assert refused(text) == message


@pytest.mark.parametrize(
    "text", ["games: hex8", "games: []", "games:", "games: [hex9_2p]", "games: [3]", "configurations: []"]
)
def test_games_are_a_list_of_known_ones(refused, text):
    assert "use a list such as [hex8_2p]" in refused(text)


@pytest.mark.parametrize(
    "entry", ["3", "[hex8_2p]", "[{board_type: hex9, num_players: [2]}]", "[{board_type: hex8}]",
              "[{board_type: hex8, num_players: [5]}]", "[{board_type: hex8, num_players: []}]", "null",
              "[{board_type: hex8, num_players: [2], weight: 3}]", "{board_type: hex8, num_players: [2]}"],
)  # fmt: skip
def test_configurations_are_a_list_of_boards_with_players(refused, entry):
    assert refused(f"configurations: {entry}").startswith(
        "loop.yaml:1: configurations is not a list of games; use entries"
    )


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("- training", "contains no settings; add sections"),
        ("training", "contains no settings; add sections"),
        ("a: 1\na: 2", "loop.yaml:2: 'a' appears twice, first in loop.yaml:1; keep one of them"),
        ("training: {steps: 1, steps: 1}", "'steps' appears twice"),
        ("a: &x 1\nb: *x", "loop.yaml:2: invalid YAML: aliases and tags are not supported; use the value itself"),
        ("<<: {a: 1}", "unknown setting '<<'"),
        ("? [a]\n: 3", "a key must be a name"),
        ("1: 2", "a key must be a name"),
        ("true: 2", "a key must be a name"),
        ("training: !!python/object/apply:os.system [ls]", "tags are not supported"),
        ("training: 'x", "loop.yaml:1: invalid YAML: while scanning a quoted scalar found unexpected end of stream"),
        ("training: {steps: 1", "loop.yaml:1: invalid YAML: while parsing a flow mapping"),
        ("--- {}\n--- {}", "loop.yaml:2: invalid YAML: expected a single document"),
        ("training: \x01", "invalid YAML"),
        (
            "training:\n\tsteps: 1",
            "loop.yaml:2: invalid YAML: while scanning for the next token found character '\\t' that cannot start any "
            "token",
        ),
        ("```yaml\nseed: 1\n```", "loop.yaml:1: invalid YAML"),
        ("- " * 10_000, "nested too deeply"),
        ("a: " * 3, "invalid YAML"),
        (
            b"training: \xff",
            "not UTF-8 at byte 10; if this is a text file, save it as UTF-8",
        ),
        (b"#" * (FILE_BYTES_MAX + 1), "larger than 256 KiB"),
    ],
)
def test_a_file_that_is_no_plain_yaml_is_refused_with_its_line(refused, text, message):
    assert message in refused(text)


def test_a_file_that_cannot_be_read_is_said(tmp_path: Path):
    for path, message in (
        (tmp_path / "none.yaml", "this file does not exist"),
        (tmp_path, "not a file; use the path of a YAML file"),
        (Path("/dev/zero"), "not a file; use the path of a YAML file"),
        (tmp_path / "a\nb", r"'.*a\\nb': this file does not exist"),
    ):
        with pytest.raises(ConfigError, match=message):
            load_settings(path, environment={})


def test_a_variable_is_refused_by_its_name(refused):
    assert refused("", environment={"RINGRIFT_AUTO_PROMOTE": "maybe"}) == (
        "RINGRIFT_AUTO_PROMOTE is 'maybe'; use true or false"
    )


def test_what_does_not_fit_together_names_both_sources(refused):
    assert refused("evaluation: {games_max: 20}", environment={"RINGRIFT_GAUNTLET_GAMES": "60"}) == (
        "loop.yaml:1, RINGRIFT_GAUNTLET_GAMES: evaluation: games_max is 20, but games is 60; raise games_max to "
        "at least 60, or lower games"
    )


def test_remarks_come_with_the_settings():
    assert load_settings(environment={"RINGRIFT_UNIFIED_LOOP_LEGACY": "1"}).remarks == (
        "RINGRIFT_UNIFIED_LOOP_LEGACY is ignored: it is no longer needed",
    )


@pytest.mark.parametrize(
    ("text", "path", "value"),
    [("training.steps=5", "training.steps", 5), ("games=[hex8_3p]", "games", ("hex8_3p",)), ("a=b=c", "a", "b=c"),
     ("training.threads=", "training.threads", None), (" seed = 7 ", "seed", 7), ("x=1e-3", "x", 0.001)],
)  # fmt: skip
def test_overrides_are_read_as_yaml(text, path, value):
    assert parse_override(text) == (path, value)


@pytest.mark.parametrize("text", ["training.steps", "=3", "", "a=[", "a=*x", "a=\udcff"])
def test_an_override_that_says_nothing_is_refused(text):
    with pytest.raises(ConfigError):
        parse_override(text)


@pytest.mark.parametrize(
    ("path", "message"),
    [("training", "command line: training is a section; put its settings under it, each as NAME: VALUE"),
     ("training.stepz", "command line: unknown setting 'training.stepz'; did you mean training.steps?"),
     ("pbt.size", "command line: remove pbt: RingRift does not need this section; choose a net size with "
      "training.size")],
)  # fmt: skip
def test_overrides_are_settings(path, message):
    with pytest.raises(ConfigError) as raised:
        load_settings(overrides={path: 1}, environment={})
    assert str(raised.value) == message


def test_a_setting_is_explained_with_its_source(said, tmp_path: Path):
    loaded = said("training:\n  batch_size: 512\n")
    assert loaded.explain("training.batch_size") == (
        f"training.batch_size: 512 ({tmp_path}/loop.yaml:2; default auto): samples per step; auto: the plan chooses it"
    )
    assert loaded.explain("seed") == "seed: 1 (default): base seed from which every job's seed is derived"
    assert len(loaded.explain("scheduler").splitlines()) == 6
    with pytest.raises(ConfigError, match=r"did you mean training\.steps"):
        loaded.explain("training.stepz")


def test_the_process_environment_is_read_where_none_is_given(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setenv("RINGRIFT_NODE_ID", "node-7")
    assert load_settings().settings.node.node_id == "node-7"


@pytest.mark.parametrize("text", ["games: all", "games: [ALL]", "profile: improve"])
def test_all_stands_for_the_twelve_games(said, text):
    assert len(set(said(text).settings.games)) == 12


@pytest.mark.parametrize(("profile", "has_profile_values"), [(None, True), ("demo", False)])
def test_a_file_owns_the_values_of_its_profile_but_none_that_are_overridden(tmp_path, profile, has_profile_values):
    file = tmp_path / "settings.yaml"
    file.write_text("profile: demo\nseed: 5\nnode: {port: 9000, cores: 1}\n")
    variables = {"RINGRIFT_P2P_PORT": "9001"}
    keys = set(load_settings(file, profile=profile, overrides={"seed": 6}, environment=variables).file_keys)
    assert keys & {"seed", "node.port", "node.cores"} == {"node.cores"}
    assert bool(keys - {"node.cores", "profile"}) == has_profile_values
