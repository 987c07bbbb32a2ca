"""Real nodes form a cluster and keep it: joining, elections, voters, quorum recovery, difficult networks."""
