"""Decides when nets are trained, tested, promoted, rolled back and grown. Open first: training_coordinator.py.

Each configuration, such as hex8_2p, goes through this loop. The steps are coupled through the replicated state, and
the jobs that they queue are placed by ../scheduling.

    new games
        |  training_coordinator.py queues a run; pacing.py chooses its length, growth.py the size of the net
        v
    candidate  -->  becomes the current net, which plays the next games
        |  feedback_loop_controller.py queues a gauntlet
        v
    verdict
        |  promotion_controller.py checks the stored result
        v
    champion  -->  rating_scheduler.py has its Elo measured
        |  shadow_tournament.py queues canaries
        v
    canary games  -->  rollback_manager.py restores the previous champion if they show a regression

Terms:
    learner      the record of one configuration: its nets, champions and game counts
    sample       a training position from selfplay; stored fields call these `rows`
    run          a training job, which continues from its parent net and makes one candidate
    current net  the net that plays selfplay and is trained further; it need not have passed a gauntlet
    gauntlet     the matches that a candidate must pass to be promoted; `gate` marks such a promotion
    champion     the net that is served to players
    reign        the period in which one net is champion
    canary       a job that keeps testing the champion after its promotion

starting_net.py brings in the bundled net and the champions of related games.
That file and gpu_runs.py keep the loop going when a net or the last GPU is lost. traffic_budgets.py slows it
where traffic costs money. signal_computer.py and measured_gains.py summarize its progress.
young_loop.py has the rules for its first few million samples. evaluation_budget.py limits the time of all matches.
"""
