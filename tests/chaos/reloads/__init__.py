"""Reloads of generated files. After each edit, the running daemon is compared with a fresh start of the same file.

The daemon is master, backup or in FAULT. What was not edited must never be gone, `--plan` must be right, and
`--previous` must undo the reload. `routes` adds routes of other programs, which must stay. An edit takes 2 s of CPU
time, or 4 s for pools.

- `edits` chooses the edits, `instance_files` and `pool_files` write the files.
- `comparison` reloads and judges. `instances` and `pools` tell it what the kernel has and what must stay.
- `route_programs` changes the networks too, and compares the routes with those of keepalived or of another release.
"""
