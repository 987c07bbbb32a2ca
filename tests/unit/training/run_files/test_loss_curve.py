"""The curve of a run, from a metrics file that may be damaged or still growing."""

import json

from ringrift_core.training.run_files.loss_curve import LoggedLosses, read_loss_curve
from ringrift_core.training.run_files.run_folder import METRICS_FILE


def test_a_curve_has_evenly_spaced_valid_points_and_ends_with_the_latest(tmp_path):
    entries = [{"step": step, "total": 2, "value": float("nan"), "rows_per_s": 50} for step in range(1, 9)]
    entries += [{"step": 8, "kind": "validation", "total": 3}, [], {"step": "9"}]
    (tmp_path / METRICS_FILE).write_text("\n".join([*map(json.dumps, entries), '{"step": 1']))
    assert read_loss_curve(tmp_path, 1) == (LoggedLosses(8, None, {"validation_total": 3}, None),)
    expected = tuple(LoggedLosses(step, None, {"total": 2}, 50) for step in (2, 5, 8))
    assert read_loss_curve(tmp_path, 3, with_validation=False) == expected
