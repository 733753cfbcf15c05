"""The parts of the model-based test, tests/cluster/test_model.py.

state.py       the model: what the store must have, in dictionaries
system.py      one process or a cluster, and the commands of its operator
protocols.py   the same samples in each protocol
operations.py  what a step can do, to the system and to the model
compare.py     compares the system with the model
sequences.py   draws, runs and shortens sequences of steps"""
