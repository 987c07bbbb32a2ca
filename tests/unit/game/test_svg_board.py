"""The geometry of a board's picture: everything is drawn on the cell that it belongs to."""

import re
import xml.etree.ElementTree as ET
from math import dist

import numpy as np
import pytest

from ringrift_core.game.svg_board import ACCENT, HEADER_PX, MARGIN_PX, SEAT_COLOURS
from tests.support.builders.positions import play, position


def numbers(text):
    return np.array([float(number) for number in re.findall(r"-?[\d.]+", text)])


def values(element, names):
    return np.array([float(element.get(name)) for name in names.split()])


def corners(polygon):
    return numbers(polygon.get("points")).reshape(-1, 2)


class Picture:
    def __init__(self, game):
        self.root = ET.fromstring(re.sub("xmlns='.*?'", "", game.svg()))
        self.cells = dict(zip(game.board.cell_text, self.root.findall("g/polygon"), strict=True))
        self.spacing = dist(self.centre("0,0"), self.centre("1,0"))
        self.panels = [rect for rect in self.root.findall("rect") if rect.get("stroke")]

    def centre(self, cell):
        return corners(self.cells[cell]).mean(axis=0)


@pytest.fixture(params=["square8_2p", "hex8_2p"])
def game(request):
    """Seat 1 has moved from 3,0 to 1,2, and seat 2 is to move its stack on 0,1."""
    game = position(request.param, {"3,0": "1", "0,1": "122"}, {}, {"4,0": 1}, hands=[9, 0], eliminated=[8, 15])
    return play(game, "SP", "M 3,0>1,2", "NL", "NT", "NP")


def test_cells_are_regular_and_tile_the_board_without_overlap(game):
    picture = Picture(game)
    right = picture.centre("1,0") - picture.centre("0,0")
    down = picture.centre("0,1") - picture.centre("0,0")
    is_hex = game.board.shape.hexagonal
    assert right / picture.spacing == pytest.approx([1, 0], abs=0.01)
    assert down / picture.spacing == pytest.approx([0.5, 0.866] if is_hex else [0, 1], abs=0.01)
    outline = corners(picture.cells["0,0"])
    sides = np.linalg.norm(outline - np.roll(outline, 1, axis=0), axis=1)
    assert sides == pytest.approx([sides[0]] * (6 if is_hex else 4), rel=0.01)
    assert 0.9 < np.ptp(outline[:, 0]) / picture.spacing <= 1


def test_the_board_has_equal_margins_between_the_header_the_panel_and_the_edges(game):
    picture = Picture(game)
    points = np.concatenate([corners(cell) for cell in picture.cells.values()])
    width, height = values(picture.root, "width height")
    panel_x, panel_y, panel_width = values(picture.panels[0], "x y width")
    margins = [*(points.min(axis=0) - (0, HEADER_PX)), *((panel_x, height) - points.max(axis=0))]
    margins += [width - panel_x - panel_width, panel_y - HEADER_PX]
    assert margins == pytest.approx([MARGIN_PX] * 6, abs=2)


def test_coordinates_stand_beside_their_rows_and_columns(game):
    picture = Picture(game)
    cells = {"-4,0": [("-4,0", (-1, 0))], "4,0": [("4,0", (1, 0))]}
    if not game.board.shape.hexagonal:
        cells = {"5": [("5,0", (0, -1)), ("0,5", (-1, 0))]}
    for text, places in cells.items():
        labels = [label for label in picture.root.iter("text") if label.text == text]
        for label, (cell, direction) in zip(labels, places, strict=True):
            assert (values(label, "x y") - picture.centre(cell)) / picture.spacing == pytest.approx(direction, abs=0.4)


def test_an_arrow_points_from_the_marker_that_a_move_left_into_its_landing_cell(game):
    picture = Picture(game)
    source = picture.centre("3,0")
    landing = picture.centre("1,2")
    arrow = picture.root.find("line")
    tip = values(arrow, "x2 y2")
    assert values(arrow, "x1 y1") == pytest.approx(source, abs=0.2)
    assert dist(source, tip) + dist(tip, landing) == pytest.approx(dist(source, landing), abs=0.2)
    assert 0.2 < dist(tip, landing) / picture.spacing < 0.5
    assert float(arrow.get("stroke-width")) < picture.spacing / 2
    *marker, scale = numbers(picture.root.find("path").get("transform"))
    assert marker == pytest.approx(source, abs=0.2)
    assert 9 * scale < picture.spacing / 2
    assert [name for name, cell in picture.cells.items() if cell.get("fill").startswith("url")] == ["4,0"]


def test_a_stack_rises_from_its_bottom_ring_and_fits_its_cell(game):
    picture = Picture(game)
    (stack,) = (group for group in picture.root.findall("g") if group.findtext("text") == "3/2")
    rings = stack.findall("ellipse")[1::2]
    assert [ring.get("stroke") for ring in rings] == [SEAT_COLOURS[seat].fill for seat in (1, 2, 2)]
    bottom, middle, top = (values(ring, "cx cy") for ring in rings)
    assert middle == pytest.approx(picture.centre("0,1"), abs=0.2)
    assert 0 < bottom[1] - top[1] < picture.spacing / 3
    assert max(*values(rings[0], "rx ry stroke-width"), *values(stack.find("text"), "font-size")) < picture.spacing / 2


def test_dots_mark_exactly_the_legal_landing_cells(game):
    picture = Picture(game)
    landings = sorted({ply.partition(">")[2] for ply in game.legal_plies()}, key=game.board.parse_cell)
    dots = np.array([values(dot, "cx cy") for dot in picture.root.iter("circle")])
    assert dots == pytest.approx(np.array([picture.centre(cell) for cell in landings]), abs=0.2)


def test_each_seat_has_a_panel_with_its_counts_and_the_mover_is_highlighted(game):
    picture = Picture(game)
    contents = []
    for panel in picture.panels:
        corner = values(panel, "x y")
        end = corner + values(panel, "width height")
        texts = picture.root.findall("text")
        inside = [text for text in texts if all(corner < values(text, "x y")) and all(values(text, "x y") < end)]
        inside.sort(key=lambda text: tuple(values(text, "y x")))
        contents.append(" ".join(text.text.partition("/")[0] for text in inside))
    assert contents == [
        "seat 1 · agent 1 in hand 9 eliminated 8 territory 1",
        "seat 2 · agent 2 in hand 0 eliminated 15 territory 0",
    ]
    assert [panel.get("stroke") == ACCENT for panel in picture.panels] == [False, True]
    assert float(picture.panels[0].get("y")) < corner[1] < end[1] < float(texts[-2].get("y"))
    assert "legal target" in texts[-1].text
    assert texts[1].text == "turn 2 · ply 5 · movement · last ply NP"


def test_placements_are_marked_before_and_outlined_after_they_are_played():
    game = position("square8_2p", hands=[18, 18])
    assert len(Picture(game).root.findall("g/circle")) == 64
    picture = Picture(play(game, "P 2,5 1"))
    assert corners(picture.root.find("polygon")).mean(axis=0) == pytest.approx(picture.centre("2,5"), abs=0.2)
