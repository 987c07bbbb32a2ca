"""Decides how nets are trained, and when they are tested, promoted and rolled back. Open first: recipe.py.

Each configuration, such as hex8_2p, goes through this loop. The steps are coupled through the replicated state, and
the jobs that they queue are placed by ../scheduling.

    new games
        |  recipe.py plans a run from the counts of game_samples.py; ../scheduling queues it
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
    draw         one use of a sample in training
    run          a training job, which continues from its parent net and makes one candidate
    current net  the net that plays selfplay and is trained further; it need not have passed a gauntlet
    gauntlet     the matches that a candidate must pass to be promoted; `gate` marks such a promotion
    champion     the net that is served to players
    reign        the period in which one net is champion
    canary       a job that keeps testing the champion after its promotion

starting_net.py brings in the bundled net and the champions of related games, and replaces a lost net.
traffic_budgets.py slows the loop where traffic costs money, and evaluation_budget.py limits the time of all matches.
final_tests.py times the last tests of a rental, and measured_gains.py summarizes the progress.
"""
