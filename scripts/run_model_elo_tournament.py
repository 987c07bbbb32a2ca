#!/usr/bin/env python3
"""An alias of `ringrift tournament`, which plays and rates every pairing."""

from p2p.cli.main import main

if __name__ == "__main__":
    main("tournament")
