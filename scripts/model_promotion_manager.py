#!/usr/bin/env python3
"""An alias of `ringrift promote`, which promotes nets and rolls them back."""

from p2p.cli.main import main

if __name__ == "__main__":
    main("promote")
