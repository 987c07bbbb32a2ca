"""The planes that stored nets were trained on, in worked examples."""

import numpy as np
import pytest

from ringrift_core.game.rules.observation import GLOBAL_FIELDS
from ringrift_core.nn import input_features
from ringrift_core.nn.input_features import encode_field_value


@pytest.mark.parametrize(
    ("field", "value", "planes"),
    [
        ("height", 3, {"height>=1": 1, "height>=2": 1, "height>=3": 1, "height": 0.5}),
        ("cap", 1, {"cap>=1": 1, "cap": 0.25}),
        ("rings_2", 1, {"rings_2>=1": 1, "rings_2": 0.25}),
        ("role", 6, {"must_move": 0, "capturing": 1, "slide_from": 1, "slide_to": 0}),
        ("controller", 0, {"on_board": 1}),
        ("marker", 2, {"marker=2": 1}),
        ("collapsed", 0, {}),
        ("collapsed", 3, {"collapsed=3": 1, "collapsed": 1}),
    ],
)
def test_a_value_of_a_field_sets_its_planes(field, value, planes):
    assert encode_field_value(field, value) == planes


def test_the_table_has_a_row_for_each_value_of_each_field():
    planes = input_features._build_plane_table(("marker", "controller"))
    assert (planes.start, planes.last, len(planes.table)) == ((0, 5), (4, 4), 10)
    assert [planes.names[plane] for plane in np.flatnonzero(planes.table[5 + 2])] == ["on_board", "controller=2"]


def test_global_features_cover_every_seat():
    names, pairs = input_features._build_global_one_hots()
    assert {"lps_first=0", "lps_first=4", "mover=1", "lps_action_3=2", "swap_open=1"} <= {*names}
    assert pairs[names.index("mover=4")] == (GLOBAL_FIELDS.index("mover"), 4)
