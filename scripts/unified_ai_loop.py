#!/usr/bin/env python3
"""An alias of `ringrift loop`, which plays, trains, evaluates and promotes."""

from p2p.cli.main import main

if __name__ == "__main__":
    main("loop")
