"""The fixture that the tests of the file exchange share."""

from tests.support.nodes.exchange_node import build_node

__all__ = ["build_node"]
