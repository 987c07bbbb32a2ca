#!/usr/bin/env python3
"""An alias of `ringrift daemons`, which shows and starts the daemons of a running node."""

from p2p.cli.main import main

if __name__ == "__main__":
    main("daemons")
