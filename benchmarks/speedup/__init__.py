"""Measures how much sooner a larger cluster reaches the same strength: `make speedup`. Open runner.py first.

    python -m benchmarks.speedup run out/speedup/1-core --cores 1 --seeds 1 2 3
    python -m benchmarks.speedup run out/speedup/custom --nodes 4,1x4 --minutes 10 --set training.threads=4
    python -m benchmarks.speedup show out/speedup/custom
    python -m benchmarks.speedup rate out/speedup/1-core out/speedup/custom
    python -m benchmarks.speedup report out/speedup/1-core out/speedup/custom --out out/speedup/report

Each folder holds a group: runs that differ only in their seeds. The first group of `rate` and `report` is the baseline.
`run` and `rate` continue after an interruption, and `run` with more `--minutes` extends a run.

Clusters. Unmodified nodes learn hex8_2p from scratch on loopback, without a trusted network. A small Linux host can
carry many, because their clocks are slowed by a factor (slow_clock.c), each node gets its cores divided by that factor,
daemon included, and no thread gets more than one such core (cpu_budget.py). CPU time that the host fails to deliver is
recorded, and flags the run. One core at factor 1 is the control: a real node, pinned to a CPU, without a limiter.

Time. A cluster forms without a CPU limit while its game is paused. Cluster time starts with the first job. Kernels are
already compiled, but each node does its own tuning. After an interruption, cluster time resumes with the first job, so
the run pays for restarting its jobs.

Strength. Afterwards, some of the nets that were current play on the frozen ladder. A line through a run's Elo against
log time gives the time at which it reached the target: the baseline's mean fitted Elo at 60 minutes. A line is never
extrapolated; a run that misses the target yields a bound. Intervals come from the spread between seeds.

What slowing leaves out:
* The network has no latency or bandwidth limit, and the disk appears faster by the factor.
* Nodes are members, not rented guests, so their shards are read but their games are not searched again.
* Nodes share the host's caches and memory bandwidth, so a CPU second may achieve less than on separate machines.
* Work shorter than about 0.15 CPU seconds runs at the host's speed, so requests are answered too quickly.
* A suspension distorts the tuners' short timings, so a slowed node may choose a slower precision or batch size. Its
  choices are in `nodes/*.cache/tuning`. A training run's trials of thread counts are long enough.
* A process runs as fast as its busiest thread allows. That is right if one thread does the serial work and also its
  share of the parallel work, as with OpenMP. Threads or processes that take turns appear to overlap on a node with
  several cores, and waking a thread takes almost no time. Both effects favour such a node.
* The kernel's TCP timers, process start times and CPU load figures are the host's.
"""
