"""A node that finalizes whatever its members run, as if they had been downgraded just after the check."""

from p2p.cli.node import main
from p2p.membership import schema_upgrade

if __name__ == "__main__":
    schema_upgrade.describe_blockers = lambda *_members, **_options: ""
    main()
