"""`ringrift bench`: times the rules engine, search, selfplay and training. Open first: rules_engine_speed.py."""
