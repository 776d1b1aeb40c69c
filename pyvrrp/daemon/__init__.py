"""The main program of the daemon. It joins the packages below it.

| topic | modules |
|---|---|
| **In the order of a start** | |
| the entry point, which forks the first workers before the slow imports | `start` |
| going into the background, and reporting the result of the start to the caller | `launch` |
| preparing the configuration, the network namespace, the pid file and the log | `main_process` |
| the event loop, which starts and stops all parts and runs until the daemon ends | `supervisor` |
| startup_script and shutdown_script | `startup_scripts` |
| the phases of a stop | `shutdown` |
| **Clients** | |
| the control socket; its commands | `control`, `commands` |
"""
