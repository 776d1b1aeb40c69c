"""Evaluates the scripts, processes and files that instances track."""
