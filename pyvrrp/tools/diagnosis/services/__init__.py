"""Examinations of a service on the director, such as a proxy or a database."""
