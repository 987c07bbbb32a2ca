"""Text and SVG pictures."""

import xml.etree.ElementTree as ET
from itertools import combinations, pairwise

import numpy as np
import pytest

from ringrift_core.game import Game
from ringrift_core.game.config_key import CONFIG_KEYS
from ringrift_core.game.svg_board import SEAT_COLOURS
from tests.support.builders.positions import play, position

SVG = "{http://www.w3.org/2000/svg}"


def scene(svg: str) -> ET.Element:
    return ET.fromstring(svg)


@pytest.mark.parametrize("key", CONFIG_KEYS, ids=str)
def test_a_picture_is_well_formed_and_shows_every_cell(key):
    game = Game.start(key)
    for number in range(40):
        legal = game.legal_decisions()
        game.decide(legal[number * 31 % len(legal)])
    root = scene(game.svg())
    polygons = root.findall(f"{SVG}g/{SVG}polygon")
    assert len(polygons) == game.board.cell_count
    assert float(root.get("width", "0")) > 300
    assert str(key) in "".join(root.itertext())


def test_a_picture_shows_rings_markers_territory_targets_and_the_last_ply():
    game = position("square8_2p", {"0,0": "1", "7,7": "221"}, {"3,3": 2}, {"5,5": 1})
    play(game, "NP", "M 0,0>0,4")
    svg = game.svg()
    root = scene(svg)
    assert len(root.findall(f"{SVG}g/{SVG}ellipse")) == 2 * 4  # edge and fill of four rings
    assert "url(#t1)" in svg
    assert root.find(f"{SVG}line") is not None
    assert "3/1" in "".join(root.itertext())
    assert "M 0,0&gt;0,4" in svg
    play(game, "NL", "NT")
    assert "opacity='.45'" in game.svg(targets=True)
    assert "opacity='.45'" not in game.svg(targets=False)


def test_a_finished_game_shows_its_result():
    game = play(position("square8_2p", {"0,0": "11"}, eliminated=[17, 17]), "NP", "M 0,0>0,2", "NL", "NT")
    assert "seat 1 wins (lps early)" in game.svg()
    assert "rank 2" in game.svg()


def test_a_tower_of_rings_stays_inside_its_cell():
    game = position("square8_2p", {"3,3": "12" * 15})
    heights = [float(ring.get("cy", "0")) for ring in scene(game.svg()).iter(f"{SVG}ellipse")]
    assert max(heights) - min(heights) < 60


def test_the_text_board_shows_what_is_on_every_cell():
    game = position("square8_2p", {"0,0": "12", "7,7": "211112"}, {"3,3": 2}, {"5,5": 1})
    lines = game.text().splitlines()
    assert lines[1].split() == ["y=0", "12", *["."] * 7]
    assert lines[4].split()[4] == "*2"
    assert lines[6].split()[6] == "#1"
    assert lines[8].split()[8] == "2:6/1"
    assert "> seat 1 (agent 1): 0 in hand" in game.text()


def test_hex_rows_are_shifted_by_half_a_cell():
    lines = Game.start("hex8_2p").text().splitlines()
    starts = [line.index(".") for line in lines[:9]]
    assert [b - a for a, b in pairwise(starts)] == [-3, -3, -3, -3, 3, 3, 3, 3]


# how people without one kind of cones see linear RGB (Machado, Oliveira and Fernandes 2009, severity 1)
SIGHTS = {
    "normal": np.eye(3),
    "protan": [[0.152286, 1.052583, -0.204868], [0.114503, 0.786281, 0.099216], [-0.003882, -0.048116, 1.051998]],
    "deutan": [[0.367322, 0.860646, -0.227968], [0.280085, 0.672501, 0.047413], [-0.011820, 0.042940, 0.968881]],
    "tritan": [[1.255528, -0.076749, -0.178779], [-0.078411, 0.930809, 0.147602], [0.004733, 0.691367, 0.303900]],
}


def oklab(colour: str, sight: str) -> np.ndarray:
    """A colour such as #aabbcc in OKLab, as somebody sees it."""
    rgb = np.array([int(colour[i : i + 2], 16) for i in (1, 3, 5)]) / 255
    linear = np.where(rgb <= 0.04045, rgb / 12.92, ((rgb + 0.055) / 1.055) ** 2.4)
    seen = np.clip(np.array(SIGHTS[sight]) @ linear, 0, 1)
    cones = np.cbrt(
        np.array(
            [[0.4122215, 0.5363325, 0.0514460], [0.2119035, 0.6806995, 0.1073970], [0.0883025, 0.2817188, 0.6299787]]
        )
        @ seen
    )
    found: np.ndarray = (
        np.array(
            [[0.2104543, 0.7936178, -0.0040720], [1.9779985, -2.4285922, 0.4505937], [0.0259040, 0.7827718, -0.8086758]]
        )
        @ cones
    )
    return found


def nearest(fills: list[str], sight: str) -> float:
    pairs = combinations([oklab(fill, sight) for fill in fills], 2)
    return min(100 * float(np.linalg.norm(a - b)) for a, b in pairs)


@pytest.mark.parametrize("sight", SIGHTS)
def test_seats_are_told_apart_by_colour_in_every_kind_of_sight(sight: str):
    assert nearest([look.fill for look in SEAT_COLOURS.values()], sight) > 15
    assert nearest(["#d1495b", "#3f9a74"], "deutan") < 10  # a red and a green that one man in twenty confuses


def test_seats_are_told_apart_without_colour():
    for signs in zip(*((look.marker, look.hatch) for look in SEAT_COLOURS.values()), strict=True):
        assert len(set(signs)) == len(SEAT_COLOURS)
