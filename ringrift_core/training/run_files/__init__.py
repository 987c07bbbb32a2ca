"""The files of a training run: its folder, its saved state, its loss log, and the archive that moves it to another
machine.

Open first: folder.py.
"""
