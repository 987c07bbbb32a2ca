"""What a running node shows to people: the interface, and a display that shows nothing."""

from typing import Protocol

from managers.events.records import ActivityLine
from managers.report.status_records import NodeStatus


class NodeDisplay(Protocol):
    """Shows people how a node works. No method may block, however slowly they read."""

    live: bool  # True if the display is redrawn continuously, and so needs frequent statuses

    def show_outcome(self, outcome: ActivityLine) -> None:
        """Show something that has happened."""

    def show_status(self, status: NodeStatus) -> None:
        """Show the latest status."""

    def show_message(self, text: str) -> None:
        """Show a message."""


class NullDisplay:
    """Shows nothing."""

    live = False

    def show_outcome(self, outcome: ActivityLine) -> None:
        """Ignore an outcome."""

    def show_status(self, status: NodeStatus) -> None:
        """Ignore a status."""

    def show_message(self, text: str) -> None:
        """Ignore a message."""
