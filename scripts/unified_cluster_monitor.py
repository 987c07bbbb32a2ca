#!/usr/bin/env python3
"""An alias of `ringrift loop --watch`, which shows the running node and its cluster."""

from p2p.cli.main import main

if __name__ == "__main__":
    main("loop", "--watch")
