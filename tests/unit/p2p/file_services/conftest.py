"""The fixture that the tests of the file services share."""

from tests.support.nodes.exchange_node import build_node

__all__ = ["build_node"]
