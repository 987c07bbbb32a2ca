#!/usr/bin/env python3
"""An alias of `ringrift gate`, which checks a net for a loss of strength."""

from p2p.cli.main import main

if __name__ == "__main__":
    main("gate")
