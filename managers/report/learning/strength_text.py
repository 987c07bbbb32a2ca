"""Describes a champion's strength in words, from a status alone."""

from managers.report.diagnostics.problems import champion_label
from managers.report.status_records import ChampionStatus
from ringrift_core.evaluation.ratings.estimates import format_elo


def format_champion_elo(champion: ChampionStatus) -> str:
    """Format the Elo of a champion with its 95 % margin, its bound and its scale."""
    if champion.elo is None:
        return "unknown"
    return format_elo(champion.elo, champion.elo_margin, champion.elo_bound, champion.elo_scale).replace("+-", "±")


def describe_strength(champion: ChampionStatus, name: str = "") -> str:
    """Return a clause such as `v4 wins 38 % against the bundled net (31-45 %, 200 games), Elo 1890 ± 40`."""
    result = champion.unrated_text if champion.vs_bundled is None else champion.vs_bundled.summary
    clause = f"{name or champion_label(champion)} {result}".rstrip()
    if champion.elo is None:
        return clause if result else f"{clause}, not rated yet"
    clause += f", Elo {format_champion_elo(champion)}"
    verdict = champion.verdict
    if verdict is None or not verdict.figures:
        return clause
    return f"{clause}; its gain is {verdict.outcome} ({verdict.figures})"
