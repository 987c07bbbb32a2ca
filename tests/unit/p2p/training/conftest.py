"""The fixture that the tests of distributed training share."""

from tests.support.nodes.exchange_node import build_node

__all__ = ["build_node"]
