"""Detects a split brain: `conflicts` in the supervisor, and the child process `neighborhood` that searches for one."""
