"""Reading the facts of this machine, and examinations of its interfaces, programs, rights and uplink."""
