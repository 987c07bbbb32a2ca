"""`ringrift` for a rental on loopback whose machines compute nothing.

The variable SETTINGS has settings in JSON, which override those of every command. The proof's GPU check, training run
and gauntlet are skipped; tests/soak/rented_budget.py runs real jobs.
"""

import json
import sys
from unittest.mock import AsyncMock, patch

from managers.rental.proof.records import skipped
from p2p.cli.main import main
from ringrift_core.config.environment import copy_environment
from ringrift_core.config.loading import load_settings

PROGRAM = (sys.executable, "-m", "tests.e2e.programs.loopback_rental")
SETTINGS = "LOOPBACK_RENTAL_SETTINGS"


def load_loopback_settings(*arguments, overrides=None, **options):
    loopback_settings = json.loads(copy_environment()[SETTINGS])
    return load_settings(*arguments, overrides=(overrides or {}) | loopback_settings, **options)


def skip_step(step):
    return skipped(step, "these machines compute nothing")


if __name__ == "__main__":
    with (
        patch("ringrift_core.config.loading.load_settings", load_loopback_settings),
        patch("p2p.rental.proof.check_calls.JOB_STEPS", ()),
        patch("p2p.rental.proof.check_calls.run_check_process", AsyncMock(side_effect=skip_step)),
    ):
        main()
