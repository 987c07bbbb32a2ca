"""Runs the jobs that the leader has assigned to this node. Open first: job_manager.py.

The leader decides what runs where (managers/deciders/scheduling). This package makes the node's processes match that
decision, and reports back by proposing commands. The computing itself is in ringrift_core/jobs.

The life of a job:

1. `JobManager.reconcile` finds a job in the replicated state that is assigned to this session but is not running.
2. The job's nets and shards are fetched through `JobInputs`, and it is granted GPUs (gpu/allocator.py).
3. Its task becomes a spec (spec_builder.py), and then a launch request with this node's limits (node_context.py).
4. local/launcher.py starts the process, and the manager proposes `MarkJobStarted`. On Slurm, the process is a stand-in
   that submits the real job (slurm_job.py).
5. The process prints reports (reports.py), which feed its progress (progress_estimator.py) and its log (job_log.py).
   The launcher stops a process that hangs or exceeds its memory.
6. When the process ends, the manager proposes `Complete` with the outcome (outcome_parser.py), or `Fail`. If the
   manager stopped the job itself, it proposes `RequeueJob`.

Selfplay differs: it switches nets while it runs (net_updater.py), and its games are counted from its shards
(game_counts.py).

Terms:

* task: what a job should compute. It is in the replicated state, and names files by digest.
* spec: the task with this node's paths, as the JSON file that the process reads.
* report: one line of JSON on the process's standard output. The last one is `done`.
* outcome: the result that the state keeps.
* session: one run of the node's process. Processes left by earlier sessions are orphans (local/orphans.py).
* fence: the fencing token of one attempt at a job. The state refuses commands with an old one.
* grant: the GPUs that a job has to itself.
* local job: a job that the node starts by itself, outside the state (offline_selfplay.py, distillation.py).
"""
