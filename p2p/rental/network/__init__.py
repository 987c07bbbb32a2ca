"""How rented machines reach their cluster: at its address, or through SSH tunnels. Open first: cluster_access.py."""
