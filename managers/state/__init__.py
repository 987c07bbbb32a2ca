"""The replicated state that all nodes agree on, the commands that change it, and who may issue them.

The reducer `apply(state, command)` is pure and total: no I/O, clock or random source, because commands carry what it
needs. records/ has one file per subject of the state, and reducers/ applies the commands. ports.py has the Protocols
through which managers use the consensus and the job launcher. migrations/ reads earlier formats.
Open first: state_machine.py.
"""
