"""Settings, their differences and their history as text."""

from p2p.api.schemas.cluster_settings import ClusterConfig, ConfigChangeResult, ConfigHistory, ConfigResponse
from p2p.cli.views.settings import format_history, format_settings, format_settings_change, format_settings_diff

CHANGED = {"key": "seed", "before": 5, "after": 1, "is_set": False}
PINNED = {"key": "seed", "before": 1, "after": 1, "is_set": True}


def test_one_setting_is_shown_whole_even_if_its_value_is_an_object():
    response = ConfigResponse(settings={"seed": 1, "shares": {"a": 1}}, provenance={"shares": "file"})
    assert format_settings(response, "shares") == ['shares: {"a": 1} (file): unknown to this version']


def test_an_unchanged_value_is_listed_only_if_it_was_saved():
    def describe(change, changed):
        return list(
            format_settings_change(ConfigChangeResult(changed=changed, revision=2, dry_run=False, changes=[change]))
        )

    assert describe(PINNED, True) == ["seed: 1", "saved as revision 2"]
    assert describe(PINNED, False) == ["no differences: the settings remain at revision 2"]
    assert describe(CHANGED, False) == ["seed: 5 -> 1 (default)", "dry run: the settings remain at revision 2"]


def test_the_history_says_who_changed_what_and_why():
    revision = {"revision": 2, "at": 1e9, "by": "ann", "source": "set", "reason": "a test", "changes": [PINNED]}
    lines = list(format_history(ConfigHistory(revisions=[revision])))
    assert lines == ["revision 2  2001-09-09 01:46:40 UTC  set by ann: a test", "  seed: 1"]


def test_a_diff_compares_with_the_default_and_with_the_nodes_own_value():
    def describe(value, local, writable=True):
        setting = {"key": "seed", "value": value, "default": 1, "is_set": True, "source": "revision 2"}
        setting |= {"allowed": "", "meaning": "", "types": [], "choices": []}
        config = ClusterConfig(revision=2, writable=writable, reason="why", settings=[setting], local=local, ignored=())
        return list(format_settings_diff(config))

    assert describe(1, {}) == ["all cluster-wide settings are at their defaults"]
    assert describe(5, {"seed": 3}) == ["seed: 5 (revision 2; default 1; this node was started with 3)"]
    assert describe(1, {}, writable=False)[1] == "these are the settings of this node only: why"
