#!/usr/bin/env python3
"""Installs or upgrades RingRift on all machines of a cluster over SSH.

Run it in a checkout of the version that the machines should get:

    .venv/bin/python deploy/deploy_cluster_resilience.py             # the machines in config/distributed_hosts.yaml

The nodes keep running while this version is installed beside theirs. Then any rental is ended, and all nodes are
stopped and started again. After an interruption, run the same command again to continue.
"""

import argparse
import asyncio
import sys
from pathlib import Path

from p2p.rollout.cluster_upgrade import roll_out
from p2p.rollout.release import ReleaseArchive, SshRolloutTarget
from ringrift_core.config.address_parsing import NODE_PORT
from ringrift_core.config.environment import ConfigError, copy_environment, read_secret
from ringrift_core.config.readers.hosts_file import read_hosts

CHECKOUT = Path(__file__).resolve().parent.parent
TOKENS = ("RINGRIFT_CLUSTER_AUTH_TOKEN", "RINGRIFT_ADMIN_TOKEN")


def main() -> int:
    """Run the command and return its exit code."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--hosts", type=Path, default=CHECKOUT / "config" / "distributed_hosts.yaml", metavar="FILE")
    parser.add_argument("--only", action="append", default=[], metavar="NAME", help="only this machine (repeatable)")
    parser.add_argument("--group", type=int, default=4, metavar="N", help="new nodes started at once (4)")
    parser.add_argument("--programs", metavar="DIR", help="where the machines have this version already")
    options = parser.parse_args()
    if options.group < 1:
        parser.error("a group has at least one machine")

    try:
        inventory = read_hosts(options.hosts)
    except ConfigError as error:
        parser.exit(2, f"{error}\n")
    for warning in inventory.migration.warnings:
        print(f"note: {warning}", file=sys.stderr)
    for name, status in inventory.skipped.items():
        print(f"note: skipping {name} ({status})", file=sys.stderr)
    hosts = {host.name: host for host in inventory.hosts if not options.only or host.name in options.only}
    if missing := set(options.only) - hosts.keys():
        parser.exit(2, f"{options.hosts} has no machine {', '.join(sorted(missing))} with the status ready\n")

    secrets = {name: value for name in TOKENS if (value := read_secret(name, copy_environment())) is not None}
    release = ReleaseArchive.from_checkout(CHECKOUT, options.programs)
    machines = [SshRolloutTarget(host, release, secrets) for host in hosts.values()]
    rollout = roll_out(machines, lambda name: f"{hosts[name].peer_address}:{NODE_PORT}", options.group, print)
    return 0 if asyncio.run(rollout) else 1


if __name__ == "__main__":
    sys.exit(main())
