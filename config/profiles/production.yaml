# A machine that is there for nothing else.
safety:
  min_memory_gb: 64
training:
  trigger_threshold_games: 1500
