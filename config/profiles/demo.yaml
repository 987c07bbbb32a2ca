# A champion within minutes on two cores.
games: [square8_2p]
selfplay:
  bootstrap_games: 2500
  minutes_per_job: 2
training:
  trigger_threshold_games: 1000
  bootstrap_steps: 400
  steps: 800
evaluation:
  shadow_interval_seconds: 120
  shadow_games_per_config: 4
  time_share: 1
  rating_games: 16
