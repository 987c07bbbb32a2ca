"""Draws strength against time as an SVG document for light and dark pages. Pure."""

from collections.abc import Iterator
from html import escape
from itertools import cycle

from benchmarks.speedup.report import RunResult, SpeedupReport
from ringrift_core.evaluation.ratings.curve_svg import FONT, STYLE, AxisScale, draw_polyline, padded_axis, svg_text

WIDTH_PX = 860
HEIGHT_PX = 460
LEFT_PX = 64
RIGHT_PX = 650  # the legend is beyond this edge
TOP_PX = 76
BOTTOM_PX = 404
LEGEND_ENTRY_PX = 44
KNEE_MINUTES = 0.001  # far below any time, which makes the axis logarithmic
TICK_MINUTES = (1, 2, 3, 5, 10, 20, 30, 60, 90, 150)
COLOURS = ("class='random'", "class='heuristic'", "class='elo'", "color='#2e9470'", "color='#8d867c'")  # see STYLE


def render_chart(report: SpeedupReport) -> str:
    """Draw the rated nets and the fitted line of every run, in one colour per group."""
    ratings = [rating for group in report.groups for run in group.runs for rating in run.ratings]
    minutes = [rating.minutes for rating in ratings]
    x_scale = AxisScale(min(minutes) / 1.15, max(minutes) * 1.15, LEFT_PX, RIGHT_PX, KNEE_MINUTES)
    y_scale = padded_axis([rating.elo for rating in ratings], BOTTOM_PX, TOP_PX, 0.08)
    heading = f"{report.game}: strength against time"
    subheading = "Elo on the frozen ladder. Each dot is a rated net, and each line is the fit for one seed."
    parts = [
        f"<svg xmlns='http://www.w3.org/2000/svg' width='{WIDTH_PX}' height='{HEIGHT_PX}' "
        f"viewBox='0 0 {WIDTH_PX} {HEIGHT_PX}' role='img' aria-label='{heading}' {FONT}>",
        STYLE,
        "<rect class='paper' width='100%' height='100%'/>",
        svg_text(LEFT_PX, 34, heading, "ink", size=20, weight=650),
        svg_text(LEFT_PX, 56, subheading, "faint", size=13),
        *_draw_axes(x_scale, y_scale),
        *_draw_target(report, y_scale),
    ]
    for number, (group, colour) in enumerate(zip(report.groups, cycle(COLOURS))):
        legend_y = TOP_PX + 16 + number * LEGEND_ENTRY_PX
        parts.append(f"<g {colour}>")
        parts.append(svg_text(RIGHT_PX + 16, legend_y, escape(group.name), "own", size=14, weight=650))
        if group.speedup is not None:
            parts.append(svg_text(RIGHT_PX + 16, legend_y + 17, escape(f"speedup {group.speedup:.1f}"), "faint"))
        for run in group.runs:
            parts += _draw_run(run, x_scale, y_scale)
        parts.append("</g>")
    return "\n".join([*parts, "</svg>\n"])


def _draw_axes(x_scale: AxisScale, y_scale: AxisScale) -> Iterator[str]:
    for elo in y_scale.ticks():
        y = y_scale.to_px(elo)
        yield f"<path class='grid' d='M{LEFT_PX} {y:.1f}H{RIGHT_PX}'/>"
        yield svg_text(LEFT_PX - 8, y + 4, f"{elo:.0f}", "faint", anchor="end")
    for minutes in TICK_MINUTES:
        if x_scale.low <= minutes <= x_scale.high:
            x = x_scale.to_px(minutes)
            yield f"<path class='grid' d='M{x:.1f} {TOP_PX}V{BOTTOM_PX}'/>"
            yield svg_text(x, BOTTOM_PX + 18, str(minutes), "faint", anchor="middle")
    yield f"<path class='edge' d='M{LEFT_PX} {TOP_PX}V{BOTTOM_PX}H{RIGHT_PX}' fill='none'/>"
    label = "minutes since the first job (logarithmic)"
    yield svg_text((LEFT_PX + RIGHT_PX) / 2, BOTTOM_PX + 40, label, "ink", anchor="middle")


def _draw_target(report: SpeedupReport, y_scale: AxisScale) -> Iterator[str]:
    y = y_scale.to_px(report.target_elo)
    label = f"{report.groups[0].name} at minute {report.target_minutes:g}"
    yield f"<path class='line' d='M{LEFT_PX} {y:.1f}H{RIGHT_PX}' stroke-dasharray='5 4'/>"
    yield svg_text(LEFT_PX + 8, y - 6, escape(label), "ink")


def _draw_run(run: RunResult, x_scale: AxisScale, y_scale: AxisScale) -> Iterator[str]:
    if curve := run.curve:
        ends = (curve.first_minutes, curve.last_minutes)
        yield draw_polyline((x_scale.to_px(minutes), y_scale.to_px(curve.elo_at(minutes))) for minutes in ends)
    for rating in run.ratings:
        if rating.bound is None:
            position = f"cx='{x_scale.to_px(rating.minutes):.1f}' cy='{y_scale.to_px(rating.elo):.1f}'"
            tooltip = f"seed {run.spec.seed}: {rating.elo:.0f} ± {rating.margin:.0f} Elo"
            yield f"<circle {position} r='3' fill='currentColor'><title>{tooltip}</title></circle>"
