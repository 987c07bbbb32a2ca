"""`ringrift bench`: times the rules engine, search, selfplay and training. Open first: engine.py."""
