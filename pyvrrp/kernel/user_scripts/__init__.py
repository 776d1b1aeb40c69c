"""Checking and running the user's scripts, and finding out why one cannot run."""
