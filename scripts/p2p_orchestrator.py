#!/usr/bin/env python3
"""An alias of `ringrift-p2p`, which runs a node."""

from p2p.cli.node import main

if __name__ == "__main__":
    main()
