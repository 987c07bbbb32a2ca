"""Files travel between nodes on loopback: downloads, replication, broadcasts and lost files."""
