"""Describes a game's plan (managers/deciders/learning/recipe.py) for the status and the preview of a rental; pure."""

from managers.deciders.learning.game_samples import GameSamples
from managers.deciders.learning.recipe import plan_due_run
from ringrift_core.config.schema import Settings


def describe_plan(samples: GameSamples, settings: Settings) -> tuple[str, ...]:
    """Return a line for each value of a plan, with its reason. The run is shown as it will be when it is due."""
    plan = plan_due_run(samples, settings)
    lines = (
        ("search: version {}", plan.search_version),
        ("simulations: {:,}", plan.sims),
        ("next run: after {:,} new games", plan.run_games),
        ("window: {:,} samples", plan.window),
        ("steps: {:,}" if plan.steps.value else "steps: as many as the samples allow", plan.steps),
        ("batch: {:,}", plan.batch),
        ("learning rate: {:.2g}", plan.learning_rate),
        ("net size: {}", plan.size),
        ("next test: after {:,} more draws", plan.draws_until_test),
        ("test simulations: {}", plan.test_sims),
    )
    return tuple(f"{text.format(choice.value)} ({choice.reason})" for text, choice in lines)
