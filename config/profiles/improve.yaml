# Stronger players for all twelve games, starting from the bundled nets.
games: all
selfplay:
  bootstrap: expert
training:
  trigger_threshold_samples: 30000
