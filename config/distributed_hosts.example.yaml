# Machines that `deploy/deploy_cluster_resilience.py` sets up as one cluster. Copy this file to
# config/distributed_hosts.yaml and list your own; each machine's name becomes its node id.
hosts:
  gpu-1:
    ssh_host: 198.51.100.11       # or a name in ~/.ssh/config
    ssh_user: ubuntu              # may use sudo without a password; default: your user name
    ssh_key: ~/.ssh/id_ed25519    # default: the keys that ssh uses
  gpu-2:
    ssh_host: 198.51.100.12
    ssh_port: 2222
    address: 10.0.0.12            # where the other nodes reach it; default: ssh_host
    ssh_user: root
  gpu-3:
    ssh_host: 198.51.100.13
    status: offline               # skipped, like every status except ready; `enabled: false` does the same
