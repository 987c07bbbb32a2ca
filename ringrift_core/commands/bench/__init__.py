"""`ringrift bench`: measures the speed of the rules engine, search, selfplay and training. Open first: rules_engine_speed.py."""
