"""The short program of team.py, with the Python client."""

import json
import os
import sys
from itertools import islice

import overlane

home, text, *steps = sys.argv[1:]
with overlane.Node(home, program=os.environ["PROGRAM"]) as node:
    for step in steps:
        match step.split("=", 1):
            case ["join", ticket]:
                node.join(ticket)
            case ["join-group", ticket]:
                node.join_group(ticket)
            case ["send", name]:
                node.send(name, text, namespace=text)
            case ["all", _]:
                print(*(recipient.to for recipient in node.send_many(text, all=True, namespace=text).recipients))
            case ["post", group]:
                node.group(group).post(text)
            case ["last", group]:
                print(*(post.text for post in node.group(group).read_after(start="last").posts))
            case ["put", argument]:
                table, key = argument.split(":")
                node.table(table).put(key, text)
            case ["delete", argument]:
                table, key = argument.split(":")
                node.table(table).delete(key)
            case ["list", table]:
                listing = node.table(table).list()
                print("current" * listing.current, *(f"{entry.key}={entry.text}" for entry in listing.entries))
            case ["request", name]:
                print(node.request(name, text, namespace=text, timeout=30).text)
            case ["reply", size]:
                [request] = node.receive(namespace=text, wait=30)
                node.reply(request, bytes(int(size)))
            case ["reach", name]:
                node.live(text).reach(name)
            case ["live", argument]:
                try:
                    node.live(text).send(*argument.split(":"))
                except overlane.OverlaneError as error:
                    print(error.code)
            case ["listen", count]:
                for message in islice(node.live(text).listen(), int(count)):
                    print(json.dumps({"text": message.text, "missed": message.missed}))
            case ["to-group", group]:
                live = node.group(group).live(text)
                live.reach()
                live.send(text)
            case ["from-group", group]:
                message = next(node.group(group).live(text).listen())
                print(json.dumps({"text": message.text, "missed": message.missed}))
            case ["watch", group]:
                markers = 0
                for change in node.group(group).presence():
                    print(json.dumps({"change": change.change, "member": change.member}))
                    if (markers := markers + (change.change == "current")) == 2:
                        break
            case _:
                sys.exit(f"unknown step {step}")
