#!/usr/bin/env python3
"""An alias of `ringrift sync`, which makes a node fetch its missing files."""

from p2p.cli.main import main

if __name__ == "__main__":
    main("sync")
