"""Says what a reload changes, for `pyvrrp reload` and its dry run. The reload itself is in `supervision.reload`.

| topic | modules |
|---|---|
| the blocks that are added, removed and changed | `changes` |
| the changes that can cause a split brain | `risks` |
| the predicted states | `forecast` |
| the output of a dry run | `plan` |
| what a reload has restored | `repairs` |
"""
