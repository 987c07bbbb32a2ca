"""The reference implementation of the tactical fields (docs/formats/tactical-inputs.md), from the raw fields."""

from functools import cache
from itertools import takewhile

from ringrift_core.game.rules.observation import CELL_FIELDS, GLOBAL_FIELDS


class PlainTactics:
    """Seats are relative: 1 is the mover."""

    def __init__(self, board, cells, values):
        self.board = board
        self.state = dict(zip(GLOBAL_FIELDS, values.tolist(), strict=True))
        raw = {name: dict(zip(board.cells, cells[i].tolist(), strict=True)) for i, name in enumerate(CELL_FIELDS)}
        self.owner, self.height, self.cap = raw["controller"], raw["height"], raw["cap"]
        self.marker, self.role = raw["marker"], raw["role"]
        self.open = {cell for cell in board.cells if not raw["collapsed"][cell]}
        self.stacks = {cell for cell in self.open if self.owner[cell]}
        self.free = self.open - self.stacks
        self.seats = range(1, self.state["players"] + 1)
        steps = [step for step in board.directions if board.shape.hexagonal or 0 in step]
        self.neighbours = {(x, y): {(x + dx, y + dy) for dx, dy in steps} for x, y in board.cells}
        # The flags of one position ask for the same rays and victims many times.
        self.ray = cache(self.find_ray)
        self.victims = cache(self.find_victims)

    def flags(self):
        """The set of (plane, cell)."""
        parts = self.stack_flags(), self.placement_flags(), self.sight_flags(), self.region_flags()
        return {(f"{field}.{name}", cell) for part in parts for field, cell, on in part for name in on if on[name]}

    def count(self, name, seat):
        return self.state[f"{name}_{seat - 1}"]

    def find_ray(self, cell, dx, dy):
        return list(takewhile(self.free.__contains__, ((cell[0] + i * dx, cell[1] + i * dy) for i in range(1, 30))))

    def moves(self, cell, height, cap):
        """(cells passed, landing, target) of each move and capture of such a stack."""
        for dx, dy in self.board.directions:
            path = self.ray(cell, dx, dy)
            target = cell[0] + (len(path) + 1) * dx, cell[1] + (len(path) + 1) * dy
            if target in self.stacks and self.cap[target] <= cap:
                path = [*path, target, *self.ray(target, dx, dy)]
            for i in range(height - 1, len(path)):
                if path[i] != target:
                    yield path[:i], path[i], target if target in path[:i] else None

    def find_victims(self, cell, height, cap, is_mover):
        targets = {target for *_, target in self.moves(cell, height, cap) if target}
        return {target for target in targets if (self.owner[target] == 1) != is_mover}

    def stack_flags(self):
        obliged = {cell for cell in self.open if self.role[cell] & (1 if self.state["phase"] == 1 else 2)}
        for cell in self.stacks:
            seat, height, cap = self.owner[cell], self.height[cell], self.cap[cell]
            side, moves = "mover" if seat == 1 else "opponent", list(self.moves(cell, height, cap))
            for passed, landing, target in moves:
                markers = [self.marker[other] for other in passed if self.marker[other]]
                flags = {
                    "reached": True,
                    "takes_foreign": target and self.owner[target] != seat,
                    "takes_own": target and self.owner[target] == seat,
                    "flips": set(markers) - {seat},
                    "collapses": seat in markers,
                    "passes_two": len(markers) >= 2,
                    "captures_next": self.victims(
                        landing, min(10, height + bool(target)), cap if cap < 6 else 999, seat == 1
                    ),
                }
                if seat != 1 or obliged <= {cell}:
                    yield f"{side}_landing", landing, flags
                yield "threat", target, {f"by_{side}": target}
                yield "mobility", cell, {"can_capture": target, "can_score": self.marker[landing]}
            yield "mobility", cell, {"stuck": not moves, "cramped": len(moves) <= 2}
            yield "mobility", cell, {"can_be_covered": any(self.moves(cell, height + 1, 1))}

    def placement_flags(self):
        for side, seats in (("mover", [1]), ("opponent", self.seats[1:])):
            hand = min(3, max(self.count("hand", seat) for seat in seats))
            for cell in (cell for cell in self.open if hand and not self.marker[cell]):
                topped = self.height[cell] + 1, 1 + self.cap[cell] * (self.owner[cell] in seats)
                for height, cap in [topped] if cell in self.stacks else [(1, 1), (2, 2), (3, 3)][:hand]:
                    for target in self.victims(cell, height, cap, side == "mover"):
                        yield "threat", cell, {f"{side}_launch": True}
                        yield "threat", target, {f"by_{side}_placing": True}

    def sight_flags(self):
        for cell in self.open:
            for dx, dy in self.board.directions:
                ahead, behind = ([self.marker[other] for other in self.ray(cell, i * dx, i * dy)] for i in (1, -1))
                for name, count in (("own", ahead[:-1].count(1)), ("foreign", sum(seat > 1 for seat in ahead[:-1]))):
                    yield "sight", cell, {f"{name}_marker": count >= 1, f"{name}_markers": count >= 2}
                yield "sight", cell, {"three_free": len(ahead) >= 3, "five_free": len(ahead) >= 5}
                for seat, side in ((1, "mover"), (2, "next")):
                    run = 1 + sum(len(list(takewhile(seat.__eq__, half))) for half in (ahead, behind))
                    missing = self.state["line_length"] - run
                    if self.marker[cell] != seat:
                        yield "line", cell, {f"{side}_completes": missing <= 0, f"{side}_prepares": missing <= 1}

    def pieces(self, cells):
        left = set(cells)
        while left:
            piece = [left.pop()]
            for cell in piece:
                near = self.neighbours[cell] & left
                left -= near
                piece += near
            yield set(piece)

    def is_claimable(self, piece):
        return {seat for seat in self.seats if self.count("rings", seat)} - {self.owner[cell] for cell in piece}

    def region_flags(self):
        players = len(self.seats)
        for seat, field in ((1, "mover_region"), (2, "next_region")):
            inside = {cell for cell in self.open if self.marker[cell] != seat}
            cells_needed = (
                self.board.territory_to_win(players) - self.count("territory", seat) - self.count("markers", seat) - 1
            )
            rings_needed = self.board.rings_to_win(players) - self.count("eliminated", seat) - 1
            for region in self.pieces(inside):
                of_region = {"enclosed": 2 * len(region) <= len(inside), "claimable": self.is_claimable(region)}
                for cell in region:
                    yield field, cell, of_region
                    pieces = list(self.pieces(region - {cell}))
                    yield field, cell, {"cut": len(pieces) > 1}
                    for piece in filter(self.is_claimable, pieces if len(pieces) > 1 else []):
                        rings = sum(self.height[other] for other in piece)
                        yield field, cell, {"cut_claimable": True, "cut_large": len(piece) >= 4, "cut_rings": rings}
                        yield field, cell, {"cut_wins": len(piece) >= cells_needed or rings >= rings_needed}
