"""Decides what fills the queue, which node gets each job, and when it is taken back. Open first: job_dispatcher.py.

    queued --Assign--> leased --MarkJobStarted--> running --> succeeded, failed, cancelled or lost
       ^                  |                          |
       +------------------+--------------------------+  retried, requeued, or the node's lease has expired

1. Queue. ../learning queues gauntlets, ratings and canaries, and training_coordinator.py the runs of its recipe.
   gauntlet_splitter.py adds parts of gauntlets, training_groups.py helpers of runs, and trial_scheduler.py trials of
   experiments. queue_populator.py fills the other GPUs and cores with selfplay, as selfplay_scheduler.py divides it.
2. Order. job_dispatcher.py takes the queued jobs by priority, which for most kinds rises while they wait.
3. Filter and rank. node_selector.py rules out nodes that are unfit or not trusted with the job, and scores the rest.
4. Fit. The job goes to the best node that has the capacity (free_capacity.py) for its needs (job_resources.py),
   preempting selfplay if necessary. A job that fits nowhere stays queued, with a reason for each node.
5. Take back. job_reaper.py requeues the jobs of silent nodes, and jobs that do not start.

Nothing is kept between passes. Each pass starts from the replicated state, which refuses commands that come too late.

Terms:
    lease      a node's hold on its jobs, which lasts while the node is in contact
    fence      the number of a job's latest assignment; reports that carry another one are refused
    unfit      a node that gets no jobs at present, for example because it is silent or short of disk
    draining   a node that gets no new jobs because it was told to wind down
    turn       the time for which a game plays on GPUs between two runs (gpu_turns.py)
    preempt    to cancel a selfplay job for other work; its finished games still count
    pinned     a job that a user has requested on one particular node
    part       a job that plays a chunk of a gauntlet in advance
    child job  optional work that belongs to a training run, such as a helper that shares its steps
"""
