"""Reloads and changes of the running configuration."""
