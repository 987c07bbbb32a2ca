"""Support for jobs that run on another machine through Slurm; ../slurm_job.py is the command that submits them.

Open first: shared_files.py.
"""
