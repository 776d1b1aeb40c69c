"""Random sequences of faults, commands and changes, judged by what must always hold.

`helpers/sequences.py` explains them.
"""
