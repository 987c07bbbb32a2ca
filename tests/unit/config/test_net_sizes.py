"""Named sizes and BLOCKSxCHANNELS."""

import pytest
from pydantic import ValidationError

from ringrift_core.config.net_sizes import list_larger_sizes
from ringrift_core.config.settings_sections import TrainingSettings


@pytest.mark.parametrize(
    ("typed", "stored"), [("4x48", "4x48"), (" 02 X 16", "2x16"), ("6\u00d764", "micro"), ("auto", "auto")]
)
def test_a_size_has_one_stored_spelling(typed, stored):
    assert TrainingSettings(size=typed).size == stored


@pytest.mark.parametrize("typed", ["", "4x", "0x32", "4x7", "61x32", "4x385", "4x32x2", "../4x48", "9" * 5000 + "x8"])
def test_an_invalid_size_is_refused_with_the_limits(typed):
    with pytest.raises(ValidationError, match="from 1x8 to 60x384"):
        TrainingSettings(size=typed)


def test_a_net_grows_only_to_sizes_that_contain_it():
    assert [list_larger_sizes(size)[:1] for size in ("2x16", "4x48", "8x32", "1x300")] == [
        ["nano"],
        ["micro"],
        ["small"],
        [],
    ]
