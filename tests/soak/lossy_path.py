"""Three nodes, one of them behind a VPN that silently drops packets over 1,300 bytes.

python -m tests.soak.lossy_path FOLDER

The node must join, every node must name the path, and a net must reach all three. Prints a line of JSON. Needs root.
"""

import json
import subprocess
import sys
from pathlib import Path
from time import monotonic

from tests.soak.servers import promote, servers
from tests.support.nodes.process_cluster import is_converged
from tests.unit.registry.nets import saved_net

MTU = 1300


def drop_large_packets(net: str, *ports: str) -> None:
    """Have the bridge of tests/hosts drop them at ports such as `iifname c` (from c) and `oifname c` (to it)."""
    rules = "".join(f"meta length > {MTU} {port} drop;" for port in ports)
    table = f"table bridge vpn {{ chain way {{ type filter hook forward priority 10; {rules} }}; }}"
    subprocess.run(
        ["ip", "netns", "exec", net, "nft", f"table bridge vpn; delete table bridge vpn; {table}"], check=True
    )


def main(folder: Path) -> None:
    """The whole test; an AssertionError for a fault."""
    folder.mkdir(parents=True)
    with servers(folder, dict.fromkeys("abc", "public")) as cluster:
        drop_large_packets(cluster.net, "iifname c", "oifname c")
        began = monotonic()
        for name in "abc":
            cluster.start(name)
        cluster.until(lambda found: is_converged(found) and len(found[0]["voters"]) == 3)
        joined_s = monotonic() - began
        found = cluster.until(lambda found: all(f"than {MTU} bytes in both" in str(it["findings"]) for it in found))
        named_s, net = monotonic() - began, saved_net(folder, 1)
        promote(cluster, "a", net.path)
        cluster.until(lambda found: all(net.sha256 in str(it["champions"]) for it in found))
        cluster.until(lambda _: (folder / "c/models/canonical_hex8_2p.pth").exists())
        texts = [it["text"] for status in found for it in status["findings"] if it["what"] == "mtu"]
        print(json.dumps({"joined_s": round(joined_s), "named_s": round(named_s), "findings": texts}))


if __name__ == "__main__":
    main(Path(sys.argv[1]).absolute())
