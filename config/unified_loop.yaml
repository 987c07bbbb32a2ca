# The defaults of `ringrift loop`; docs/reference/configuration.md has every setting.
profile: local  # or demo, improve, production

execution_backend: auto

configurations:
  - board_type: hex8
    num_players: [2]

training:
  trigger_threshold_games: auto
  min_interval_seconds: 0
  batch_size: auto
  ema_decay: 0.999

evaluation:
  shadow_interval_seconds: auto
  shadow_games_per_config: 15

promotion:
  auto_promote: true

curriculum:
  adaptive: true
  rebalance_interval_seconds: 3600
  max_weight_multiplier: 1.5
  min_weight_multiplier: 0.7
  ema_alpha: 0.3

safety:
  min_memory_gb: 0
  max_consecutive_failures: 3
