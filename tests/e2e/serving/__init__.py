"""`ringrift serve` as a real process, the web game's requests, and reverse proxies in front of a node."""
