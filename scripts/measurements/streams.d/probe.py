"""The two ends of the measurements of scripts/measurements/streams. A connection's first line says what it wants.

probe.py serve                 serves port 9000
probe.py download PORT BYTES   prints MB/s
probe.py echo PORT COUNT       prints the median and the 99th percentile of the round trips, in ms
"""

import contextlib
import socket
import sys
import threading
import time

BLOCK = bytes(1 << 18)


def answer(connection: socket.socket) -> None:
    with connection, contextlib.suppress(OSError):
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        wanted = int(connection.recv(32))
        for start in range(0, wanted, len(BLOCK)):
            connection.sendall(BLOCK[: wanted - start])
        while wanted < 0:
            connection.sendall(b"!")
            if not connection.recv(1):
                return


def ask(port: int, wanted: int) -> socket.socket:
    connection = socket.create_connection(("127.0.0.1", port))
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    connection.sendall(b"%d\n" % wanted)
    return connection


def download(port: int, wanted: int) -> None:
    began, buffer = time.monotonic(), bytearray(len(BLOCK))
    connection = ask(port, wanted)
    if sum(iter(lambda: connection.recv_into(buffer), 0)) != wanted:
        sys.exit("the download is incomplete")
    print(f"{wanted / (time.monotonic() - began) / 1e6:.2f}")


def echo(port: int, count: int) -> None:
    connection, trips = ask(port, -1), []
    connection.recv(1)
    for _ in range(count):
        time.sleep(0.02)
        began = time.monotonic()
        connection.sendall(b"?")
        if not connection.recv(1):
            sys.exit("the echo has ended")
        trips.append((time.monotonic() - began) * 1e3)
    trips.sort()
    print(f"{trips[count // 2]:.1f} {trips[(count - 1) * 99 // 100]:.1f}")


if sys.argv[1] == "serve":
    server = socket.create_server(("0.0.0.0", 9000))  # noqa: S104
    while True:
        threading.Thread(target=answer, args=(server.accept()[0],), daemon=True).start()
{"download": download, "echo": echo}[sys.argv[1]](int(sys.argv[2]), int(sys.argv[3]))
