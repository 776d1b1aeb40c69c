"""The service on a director. It greets each client, and then echoes what it receives.

The listening socket is its standard input. Its arguments are the greeting, and the seconds after which it closes a
silent connection, such as one that a failover has broken.
"""

import socket
import sys
import threading
from contextlib import suppress

PORT = 80


def serve(connection: socket.socket, greeting: bytes, timeout: int) -> None:
    with connection, suppress(OSError):
        connection.settimeout(timeout)
        connection.sendall(greeting)
        while data := connection.recv(100):
            connection.sendall(data)


if __name__ == "__main__":
    listener = socket.socket(fileno=sys.stdin.fileno())
    while True:
        threading.Thread(target=serve, args=(listener.accept()[0], sys.argv[1].encode(), int(sys.argv[2]))).start()
