"""This process with its children, privileges and limits, and the other processes of the machine."""
