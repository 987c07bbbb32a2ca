# Stronger players for all twelve games, starting from the bundled nets.
games: all
selfplay:
  bootstrap: expert
