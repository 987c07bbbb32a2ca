"""The files of a training run: its folder, saved state and loss log, and the archive that moves it to another machine.

Open first: run_folder.py.
"""
