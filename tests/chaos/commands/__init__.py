"""A random operator changes the pools of one director. Each command must keep what it has acknowledged.

`steps` chooses commands, edits, reloads, restarts and kills, also several at once. `site` runs them on a real daemon.
After each step, the status, and the IPVS table if the kernel has one, must be what `model` allows.

Commands that overlap may take effect in any order, but each as a whole. One without an answer may be lost.
"""
