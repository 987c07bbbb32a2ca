"""The monitoring guide lists exactly the condition types that exist."""

import re
from pathlib import Path

from managers.runtime.condition import ConditionType

GUIDE = Path(__file__).parents[2] / "docs/guide/monitoring.md"


def test_every_condition_type_has_one_row_with_a_meaning_and_a_remedy():
    table = GUIDE.read_text().partition("## Condition types")[2].partition("\n## ")[0]
    assert sorted(re.findall(r"^\| `(\w+)` \| \S.* \| \S.* \|$", table, re.MULTILINE)) == sorted(ConditionType)
