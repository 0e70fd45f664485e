"""Sends a message between every two running nodes, and exits 1 unless all are delivered in time.

Usage: all_pairs.py SECONDS HOME…
"""

import http.client
import itertools
import json
import socket
import sys
import time
from contextlib import closing
from pathlib import Path


def field(home: str, path: str, name: str, body: str | None = None) -> str:
    with closing(http.client.HTTPConnection("overlane")) as connection:
        connection.sock = socket.socket(socket.AF_UNIX)
        connection.sock.connect(f"{home}/overlane.sock")
        connection.request("POST" if body else "GET", f"/v1/{path}", body)
        return str(json.load(connection.getresponse())[name])


def main() -> int:
    seconds, *homes = sys.argv[1:]
    dids = {home: field(home, "status", "did") for home in homes}
    pending = {
        (sender, receiver): field(sender, f"messages?to={dids[receiver]}", "id", "hello")
        for sender, receiver in itertools.permutations(homes, 2)
    }
    sent, started = len(pending), time.monotonic()
    while pending and time.monotonic() < started + float(seconds):
        time.sleep(1)
        for (sender, receiver), message in list(pending.items()):
            if field(sender, f"outbox/{message}", "state") == "delivered":
                del pending[sender, receiver]
    print(f"{sent - len(pending)} of {sent} delivered, {time.monotonic() - started:.0f} s after the last was sent")
    for sender, receiver in itertools.islice(pending, 5):
        print(f"  not from {Path(sender).name} to {Path(receiver).name}")
    return int(bool(pending))


if __name__ == "__main__":
    sys.exit(main())
