"""The short program of team.py, with plain HTTP calls to a daemon that it ends with SIGTERM."""

import json
import os
import socket
import subprocess
import sys
from contextlib import closing
from http.client import HTTPConnection
from itertools import islice
from typing import Any
from urllib.parse import urlencode

home, text, *steps = sys.argv[1:]


def connect() -> closing[HTTPConnection]:
    connection = HTTPConnection("overlane")
    connection.sock = socket.socket(socket.AF_UNIX)
    connection.sock.connect(f"{home}/overlane.sock")
    return closing(connection)


def post(path: str, body: bytes | dict[str, object], **query: str) -> Any:
    with connect() as connection:
        target = f"/v1/{path}?{urlencode(query)}"
        if isinstance(body, bytes):
            connection.request("POST", target, body)
        else:
            connection.request("POST", target, json.dumps(body), {"Content-Type": "application/json"})
        response = connection.getresponse()
        report = json.load(response)
    assert response.status < 300, report
    return report


def take(step: str) -> None:
    match step.split("=", 1):
        case ["join", ticket]:
            post("overlay/join", {"ticket": ticket})
        case ["join-group", ticket]:
            post("groups/join", {"ticket": ticket})
        case ["send", name]:
            post("messages", text.encode(), to=name, namespace=text)
        case ["all", _]:
            print(post("messages/many", text.encode(), all="true", namespace=text)["recipients"])
        case ["post", group]:
            post("groups/post", {"group": group, "bodies": [text.encode().hex()]})
        case ["last", group]:
            page = post("groups/read", {"group": group}, cursor="last")
            print(*(bytes.fromhex(entry["body"]).decode() for entry in page["posts"]))
        case ["put", argument]:
            table, key = argument.split(":")
            post("tables/put", {"table": table, "entries": [{"key": key, "text": text}]})
        case ["delete", argument]:
            table, key = argument.split(":")
            post("tables/delete", {"table": table, "keys": [key]})
        case ["list", table]:
            page = post("tables/list", {"table": table})
            print("current" * page["current"], *(f"{entry['key']}={entry['text']}" for entry in page["entries"]))
        case ["request", name]:
            print(post("request", text.encode(), to=name, namespace=text, timeout="30s")["text"])
        case ["reply", size]:
            [request] = post("receive", b"", namespace=text, wait="30s")["messages"]
            post("reply", bytes(int(size)), id=request["lease"])
        case ["remove", name]:
            post("overlay/remove", {"member": name})
        case ["reach", name]:
            post("live", b"", to=name, namespace=text, reach="true")
        case ["live", argument]:
            name, body = argument.split(":")
            with connect() as connection:
                connection.request("POST", f"/v1/live?to={name}&namespace={text}", body)
                print(json.load(connection.getresponse()).get("error", ""))
        case ["listen", count]:
            with connect() as connection:
                connection.request("GET", f"/v1/live?namespace={text}")
                sys.stdout.buffer.writelines(islice(connection.getresponse(), int(count)))
        case ["to-group", group]:
            post("groups/live", b"", group=group, namespace=text, reach="true")
            post("groups/live", text.encode(), group=group, namespace=text)
        case ["from-group", group]:
            with connect() as connection:
                connection.request("GET", f"/v1/groups/live?group={group}&namespace={text}")
                sys.stdout.buffer.write(connection.getresponse().readline())
        case ["watch", group]:
            with connect() as connection:
                connection.request("GET", f"/v1/groups/presence?group={group}")
                markers = 0
                for line in connection.getresponse():
                    sys.stdout.buffer.write(line)
                    if (markers := markers + (json.loads(line)["change"] == "current")) == 2:
                        break
        case _:
            sys.exit(f"unknown step {step}")


program = [os.environ["PROGRAM"], f"--home={home}", "--json"]
subprocess.run([*program, "init", "--if-missing", "--listen=127.0.0.1:0"], stdout=subprocess.DEVNULL, check=True)
with subprocess.Popen([*program, "run"], stdout=subprocess.PIPE) as daemon:
    try:
        assert daemon.stdout and json.loads(daemon.stdout.readline())["up"]
        for step in steps:
            take(step)
    finally:
        daemon.terminate()
        daemon.communicate()
sys.exit(daemon.returncode)
