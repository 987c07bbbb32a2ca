"""Draws a learning curve, with its axes, as a self-contained SVG document for light and dark pages.

The upper panel shows win rates against the reference players with 95 % intervals and the gate's thresholds; the lower
one shows Elo. A strip between them lists each net's version and number of games; a tooltip shows them for each point.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from html import escape
from itertools import pairwise
from math import ceil, floor, log10

from ringrift_core.evaluation.ratings.joint_fit import AnchorConnectivity
from ringrift_core.evaluation.ratings.learning_curve import (
    REFERENCES,
    CurveXAxis,
    LearningCurve,
    LearningCurvePoint,
    WinRate,
)
from ringrift_core.records.result_files import replace_unprintable

TICK_STEPS_MAX = 7  # maximum number of steps between ticks
DECADES_MIN = 1.5  # positive values that span at least this many powers of ten get a logarithmic axis
MANY_DECADES = 3  # from this many decades on, only powers of ten get a tick
WIDTH_PX = 960.0
LEFT_PX = 108.0  # left edge of the panels
RIGHT_PX = 826.0  # right edge of the panels; the names of the lines are beyond it
SHARES_PX = (112.0, 372.0)  # top and bottom of the upper panel
STRIP_PX = 392.0  # first line of the strip
LINE_PX = 16.0
ELO_PX = (470.0, 700.0)  # top and bottom of the lower panel
INSET_PX = 14.0  # between the edge of a panel and its first and last point
DODGE_PX = 3.5  # sideways shift, so that bars of the same net do not cover each other
LETTER_PX = 6.3  # approximate width of a letter of small text
NAME_MAX = 60
CLASSES = ("random", "heuristic")  # CSS class of each reference player
FONT = "font-family='Inter, Segoe UI, Helvetica, Arial, sans-serif'"
# hues that stay apart for colour-blind eyes, on paper and on a dark page; the marks differ in shape too
STYLE = """<style>
.paper{fill:#faf7f2} .ink{fill:#2b2a28} .faint{fill:#6a635a} .grid{stroke:#e4dccf} .edge{stroke:#8d867c}
.random{color:#1f6fb0} .heuristic{color:#bf4f14} .elo{color:#6b4fa0} .line{stroke:#6a635a}
@media (prefers-color-scheme: dark){
.paper{fill:#1c1b19} .ink{fill:#efeae2} .faint{fill:#aaa296} .grid{stroke:#37342f} .edge{stroke:#7d766c}
.random{color:#6fb7ee} .heuristic{color:#f59a62} .elo{color:#bba3ea} .line{stroke:#aaa296}}
</style>"""


@dataclass(frozen=True, slots=True)
class AxisScale:
    """Maps values to px, linearly or by log(1 + value / knee), which also has a place for 0."""

    low: float  # the lowest value shown
    high: float
    start: float  # px
    end: float  # px
    knee: float = 0.0  # 0 for a linear axis; otherwise the axis is nearly linear below this value

    def to_px(self, value: float) -> float:
        """Position of a value, px."""
        low = self._log_transform(self.low)
        high = self._log_transform(self.high)
        return self.start + (self.end - self.start) * (self._log_transform(value) - low) / (high - low)

    def ticks(self) -> list[float]:
        """Round values between `low` and `high`, for the ticks."""
        if not self.knee:
            return nice_tick_values(self.low, self.high)
        decades = log10(self.high / self.knee)
        steps = (1,) if decades >= MANY_DECADES else (1, 2, 5)
        powers = range(floor(log10(self.knee)), ceil(log10(self.high)) + 1)
        candidates = [0.0, *(float(step * 10**power) for power in powers for step in steps)]
        return [
            value for value in candidates if self.low <= value <= self.high and (value == 0 or value >= self.knee / 2)
        ]

    def _log_transform(self, value: float) -> float:
        return log10(1 + value / self.knee) if self.knee else value


def render_curve_svg(curve: LearningCurve) -> str:
    """The SVG document of a curve."""
    x_scale = _x_scale(curve)
    notes = _footnotes(curve)
    height = ELO_PX[1] + 62 + LINE_PX * len(notes)
    heading = f"{curve.tally.key}: how the nets got stronger"
    parts = [
        f"<svg xmlns='http://www.w3.org/2000/svg' width='{WIDTH_PX:.0f}' height='{height:.0f}' "
        f"viewBox='0 0 {WIDTH_PX:.0f} {height:.0f}' role='img' aria-label='{heading}' {FONT}>",
        STYLE,
        "<rect class='paper' width='100%' height='100%'/>",
        svg_text(LEFT_PX, 36, heading, "ink", size=20, weight=650),
        svg_text(LEFT_PX, 58, _subheading(curve), "faint", size=13),
        *_draw_legend(curve),
        *_draw_x_axis(curve, x_scale),
        *_draw_win_rate_panel(curve, x_scale),
        *_draw_game_counts(curve, x_scale),
        *_draw_elo_panel(curve, x_scale),
        *(svg_text(LEFT_PX, ELO_PX[1] + 60 + LINE_PX * line, note, "faint") for line, note in enumerate(notes)),
        "</svg>",
    ]
    return "\n".join(parts) + "\n"


def axis_from_zero(values: Sequence[float], start: float, end: float) -> AxisScale:
    """Build an axis for values >= 0, logarithmic if they span decades.

    The axis includes 0 if it is linear or if one of the values is 0.
    """
    positive = [value for value in values if value > 0]
    high = max(positive, default=1.0)
    knee = min(positive, default=1.0)
    if log10(high / knee) < DECADES_MIN:
        return AxisScale(0.0, high * 1.04, start, end)
    return AxisScale(0.0 if min(values) <= 0 else knee * 0.8, high * 1.2, start, end, knee)


def padded_axis(values: Sequence[float], start: float, end: float, padding: float) -> AxisScale:
    """A linear axis with `padding` (a share of the range of values) below the least and above the greatest value."""
    low = min(values)
    high = max(values)
    margin = (high - low) * padding or 1.0
    return AxisScale(low - margin, high + margin, start, end)


def nice_tick_values(low: float, high: float) -> list[float]:
    """Return round tick values from `low` to `high`, spaced by 1, 2 or 5 times a power of ten."""
    step_min = (high - low) / TICK_STEPS_MAX
    power = 10 ** floor(log10(step_min))
    step = next(factor * power for factor in (1, 2, 5, 10) if factor * power >= step_min)
    return [number * step for number in range(ceil(low / step), floor(high / step) + 1)]


def spread_label_positions(positions: Sequence[float], gap: float) -> list[float]:
    """Increase positions where needed, so that neighbours are at least `gap` apart; their order stays the same."""
    order = sorted(range(len(positions)), key=positions.__getitem__)
    new_positions = list(positions)
    for before, after in pairwise(order):
        new_positions[after] = max(new_positions[after], new_positions[before] + gap)
    return new_positions


def format_compact(value: float) -> str:
    """Format a number briefly: 950, 12 k, 2.5 M."""
    for unit, letter in ((1e9, "G"), (1e6, "M"), (1e3, "k")):
        if abs(value) >= unit:
            return f"{value / unit:.3g} {letter}"
    return f"{value:.3g}"


def _x_scale(curve: LearningCurve) -> AxisScale:
    x_values = [point.x for point in curve.points]
    start = LEFT_PX + INSET_PX
    end = RIGHT_PX - INSET_PX
    by_version = curve.axis is CurveXAxis.VERSION
    return padded_axis(x_values, start, end, 0.0) if by_version else axis_from_zero(x_values, start, end)


def _subheading(curve: LearningCurve) -> str:
    unanchored = "heuristic-v1 did not play; the average rating is set to 1200 Elo"
    anchor = "heuristic-v1 has 1200 Elo" if curve.anchored else unanchored
    games = f"{curve.tally.games:,} games of {len(curve.tally.agents)} agents, rated together"
    if curve.is_on_ladder:
        games = "champions, rated on the game's ladder"
    return f"{games}; {anchor}; bars: 95 % confidence"


def _draw_legend(curve: LearningCurve) -> list[str]:
    parts = []
    x = LEFT_PX
    for number in _played_reference_indices(curve):
        games = [share.games for point in curve.points if (share := point.shares[number])]
        count_text = f"{min(games):,}" if min(games) == max(games) else f"{min(games):,} to {max(games):,}"
        label = f"against {REFERENCES[number].name}, {count_text} games per net"
        mark = _draw_marker(CLASSES[number], x + 6, 86, hollow=False)
        parts.append(f"<g class='{CLASSES[number]}'>{mark}</g>" + svg_text(x + 18, 90, label, "ink"))
        x += 40 + LETTER_PX * len(label)
    if not parts:
        note = "no net has played a match with only random or only heuristic-v1 as opponents"
        return [svg_text(LEFT_PX, 90, note, "faint")]
    parts.append(f"<line class='line' x1='{x:.1f}' y1='86' x2='{x + 24:.1f}' y2='86' stroke-dasharray='5 4'/>")
    return [*parts, svg_text(x + 30, 90, "needed to pass the gate", "ink")]


def _draw_win_rate_panel(curve: LearningCurve, x_scale: AxisScale) -> list[str]:
    top, bottom = SHARES_PX
    y_scale = AxisScale(0.0, 1.04, bottom, top)  # space for points at 100 %
    parts = _draw_panel_frame(SHARES_PX, "share of first places")
    for tick in (0.0, 0.2, 0.4, 0.6, 0.8, 1.0):
        parts.append(_draw_gridline(y_scale.to_px(tick), f"{tick:.0%}"))

    # The thresholds of the gate.
    for number in _played_reference_indices(curve):
        threshold = curve.thresholds[number]
        y = y_scale.to_px(threshold)
        parts.append(
            f"<g class='{CLASSES[number]}'><line class='gate' x1='{LEFT_PX}' y1='{y:.1f}' x2='{RIGHT_PX}' y2='{y:.1f}' "
            f"stroke='currentColor' stroke-width='1.4' stroke-dasharray='5 4' opacity='.75'/>"
            f"{svg_text(RIGHT_PX + 8, y + 4, f'gate {threshold:.0%}', 'own')}</g>"
        )

    # One line of win rates for each reference player.
    for number in _played_reference_indices(curve):
        dodge = DODGE_PX * (2 * number - 1)
        results = [(point, share) for point in curve.points if (share := point.shares[number])]
        marks = [
            _draw_error_bar(
                CLASSES[number],
                x_scale.to_px(point.x) + dodge,
                map(y_scale.to_px, (share.value, *share.confidence_interval)),
                hollow=not point.placed,
                pale=False,
                title=_win_rate_tooltip(point, number, share),
            )
            for point, share in results
        ]
        line = draw_polyline((x_scale.to_px(point.x) + dodge, y_scale.to_px(share.value)) for point, share in results)
        parts.append(f"<g class='{CLASSES[number]}'>{line}{''.join(marks)}</g>")
    return parts


def _draw_elo_panel(curve: LearningCurve, x_scale: AxisScale) -> list[str]:
    top, bottom = ELO_PX
    levels = [elo for _, elo in curve.baselines]
    ends = [end for point in curve.points for end in (point.elo - point.margin, point.elo + point.margin)]
    y_scale = padded_axis([*levels, *ends], bottom, top, 0.06)
    parts = _draw_panel_frame(ELO_PX, "Elo")
    parts += [_draw_gridline(y_scale.to_px(tick), f"{tick:.0f}") for tick in y_scale.ticks()]

    # A horizontal line at the Elo of each reference player.
    label_ys = spread_label_positions([y_scale.to_px(elo) for elo in levels], LINE_PX - 2)
    for (name, elo), label_y in zip(curve.baselines, label_ys, strict=True):
        css = next(
            css_class for css_class, reference in zip(CLASSES, REFERENCES, strict=True) if reference.name == name
        )
        y = y_scale.to_px(elo)
        parts.append(
            f"<g class='{css}'><line class='level' x1='{LEFT_PX}' y1='{y:.1f}' x2='{RIGHT_PX}' y2='{y:.1f}' "
            f"stroke='currentColor' stroke-width='1.4' opacity='.75'/>"
            f"{svg_text(RIGHT_PX + 8, label_y + 4, f'{name} {elo:.0f}', 'own')}</g>"
        )

    marks = [
        _draw_error_bar(
            "elo",
            x_scale.to_px(point.x),
            map(y_scale.to_px, (point.elo, point.elo - point.margin, point.elo + point.margin)),
            hollow=not point.placed,
            pale=point.link is not AnchorConnectivity.MEASURED,
            title=f"{_escaped_name(point)}: {point.elo:.0f} ± {point.margin:.0f} Elo from {point.games:,} games",
        )
        for point in curve.points
    ]
    line = draw_polyline((x_scale.to_px(point.x), y_scale.to_px(point.elo)) for point in curve.points)
    return [*parts, f"<g class='elo'>{line}{''.join(marks)}</g>"]


def _draw_game_counts(curve: LearningCurve, x_scale: AxisScale) -> list[str]:
    """Draw the version and number of games below each net. If space is short, the last and first come first."""
    points = curve.points
    rows = [("net", [f"v{point.agent.version}" for point in points], "ink")]
    for number in _played_reference_indices(curve):
        games = [f"{share.games:,}" if (share := point.shares[number]) else "" for point in points]
        rows.append((f"games, {CLASSES[number]}", games, CLASSES[number]))
    rows.append(("games, all", [f"{point.games:,}" for point in points], "faint"))

    x_positions = [x_scale.to_px(point.x) for point in points]
    parts = []
    for line, (label, labels, css) in enumerate(rows):
        y = STRIP_PX + LINE_PX * line
        text_css = "own" if css in CLASSES else css
        visible_points = _labels_that_fit(x_positions, [LETTER_PX * len(text) for text in labels])
        numbers = [
            svg_text(x_positions[point], y, labels[point], text_css, anchor="middle", size=11)
            for point in visible_points
        ]
        heading = svg_text(LEFT_PX - 8, y, label, text_css, anchor="end", size=11)
        parts.append(f"<g class='strip {css if css in CLASSES else ''}'>{heading}{''.join(numbers)}</g>")
    return parts


def _played_reference_indices(curve: LearningCurve) -> list[int]:
    return [number for number in range(len(REFERENCES)) if any(point.shares[number] for point in curve.points)]


def _labels_that_fit(middles: Sequence[float], widths: Sequence[float]) -> list[int]:
    """Indices of the labels that fit side by side; the last and the first have priority, then those on the left."""
    order = [len(middles) - 1, *range(len(middles) - 1)]
    indices: list[int] = []
    for number in order:
        has_room = all(abs(middles[number] - middles[k]) >= (widths[number] + widths[k]) / 2 + 4 for k in indices)
        if widths[number] and has_room:
            indices.append(number)
    return sorted(indices)


def _draw_x_axis(curve: LearningCurve, x_scale: AxisScale) -> list[str]:
    """Ticks and name of the x axis, which both panels share."""
    ticks = [tick for tick in x_scale.ticks() if curve.axis is not CurveXAxis.VERSION or tick == int(tick)]
    labels = [f"{tick:.0f}" if curve.axis is CurveXAxis.VERSION else format_compact(tick) for tick in ticks]
    x_positions = [x_scale.to_px(tick) for tick in ticks]

    parts = []
    for number in _labels_that_fit(x_positions, [LETTER_PX * len(label) + 8 for label in labels]):
        x = x_positions[number]
        parts += [
            f"<line class='grid' x1='{x:.1f}' y1='{low + 0.5}' x2='{x:.1f}' y2='{high}'/>"
            for low, high in (SHARES_PX, ELO_PX)
        ]
        parts.append(svg_text(x, ELO_PX[1] + 18, labels[number], "tick-x faint", anchor="middle"))
    name = curve.axis.value + (" (logarithmic)" if x_scale.knee else "")
    return [*parts, svg_text((LEFT_PX + RIGHT_PX) / 2, ELO_PX[1] + 38, name, "ink", anchor="middle")]


def _footnotes(curve: LearningCurve) -> list[str]:
    notes = []
    if any(not point.placed for point in curve.points):
        notes.append("hollow marker: this net's amount of selfplay was not recorded, so it is plotted by version")
    elif curve.axis is CurveXAxis.VERSION:
        notes.append("the amount of selfplay for these nets was not recorded, so they are plotted by version")
    if any(point.link is not AnchorConnectivity.MEASURED for point in curve.points):
        notes.append(
            "pale marker: this net's group won or lost all games against the others, or played none; its Elo is "
            "little more than a guess"
        )
    return notes


def _draw_panel_frame(panel: tuple[float, float], label: str) -> list[str]:
    top, bottom = panel
    middle = (top + bottom) / 2
    return [
        f"<path class='edge' d='M{LEFT_PX} {top}V{bottom}H{RIGHT_PX}' fill='none'/>",
        f"<text class='ink' transform='translate(26 {middle}) rotate(-90)' font-size='12' text-anchor='middle'>"
        f"{label}</text>",
    ]


def _draw_gridline(y: float, label: str) -> str:
    line = f"<line class='grid' x1='{LEFT_PX}' y1='{y:.1f}' x2='{RIGHT_PX}' y2='{y:.1f}'/>"
    return line + svg_text(LEFT_PX - 8, y + 4, label, "tick-y faint", anchor="end")


def _draw_error_bar(css: str, x: float, heights: Iterable[float], *, hollow: bool, pale: bool, title: str) -> str:
    """Draw a point with an error bar. `heights` has the y of the point, the low end and the high end, in px."""
    y, low, high = heights
    opacity = " opacity='.5'" if pale else ""
    return (
        f"<g{opacity}><title>{title}</title><path class='bar' d='M{x:.1f} {low:.1f}V{high:.1f}"
        f"M{x - 3:.1f} {low:.1f}H{x + 3:.1f}M{x - 3:.1f} {high:.1f}H{x + 3:.1f}' stroke='currentColor' "
        f"stroke-width='1.3' fill='none'/>{_draw_marker(css, x, y, hollow=hollow)}</g>"
    )


def _draw_marker(css: str, x: float, y: float, *, hollow: bool) -> str:
    """A circle for random, a square for heuristic-v1, a diamond for Elo."""
    fill = "class='mark paper'" if hollow else "class='mark' fill='currentColor'"
    style = f"{fill} stroke='currentColor' stroke-width='1.5'"
    if css == "random":
        return f"<circle cx='{x:.1f}' cy='{y:.1f}' r='4' {style}/>"
    if css == "heuristic":
        return f"<rect x='{x - 3.6:.1f}' y='{y - 3.6:.1f}' width='7.2' height='7.2' {style}/>"
    return f"<path d='M{x:.1f} {y - 5.2:.1f}l5.2 5.2l-5.2 5.2l-5.2 -5.2z' {style}/>"


def draw_polyline(places: Iterable[tuple[float, float]]) -> str:
    """Draw a line through points in px, in the colour of its group."""
    points = " ".join(f"{x:.1f},{y:.1f}" for x, y in places)
    return f"<polyline points='{points}' fill='none' stroke='currentColor' stroke-width='1.6' opacity='.55'/>"


def _win_rate_tooltip(point: LearningCurvePoint, number: int, share: WinRate) -> str:
    low, high = share.confidence_interval
    won = f"{share.wins:,} of {share.games:,} games against {REFERENCES[number].name}"
    return f"{_escaped_name(point)}: {won}, {share.value:.1%} ({low:.1%} to {high:.1%})"


def _escaped_name(point: LearningCurvePoint) -> str:
    return escape(replace_unprintable(point.agent.name)[:NAME_MAX])


def svg_text(
    x: float, y: float, text: str, css: str, *, anchor: str = "start", size: int = 12, weight: int | None = None
) -> str:
    """A line of text; with the class `own` it takes the colour of its group."""
    colour = "fill='currentColor'" if css == "own" else f"class='{css}'"
    bold = "" if weight is None else f" font-weight='{weight}'"
    alignment = "" if anchor == "start" else f" text-anchor='{anchor}'"
    return f"<text x='{x:.1f}' y='{y:.1f}' font-size='{size}'{bold}{alignment} {colour}>{text}</text>"
