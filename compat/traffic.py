"""Runs a released program and a later one in one private overlay, with each in either role.

hub      owns the overlay and a group
peer     a member that also hosts the group; runs the other program
sensor   a confined, metered leaf; runs the other program
pump     a leaf; runs the same program as `hub`
"""

import os
import subprocess
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from devices import await_posts, create_overlay
from harness import TIMEOUT_SECONDS, Home, Program, expect, wait_for
from harness import WORK_DIR as HOMES_DIR
from queues import LARGE_TEXT, await_state, send

WORK_DIR = HOMES_DIR.with_name("overlane-compat-traffic")
# Below the ports of scripts/postgres.
PORTS = {"hub": 14481, "peer": 14482, "sensor": 14483, "pump": 14484}
# More than fit one bundle or one round of a group's synchronisation.
LINES = 1_500
HANDLER = 'body=$(cat); echo "answer to $body"; [ "$body" = question ]'


def pipe_lines(home: Home, lines: list[str], *args: str) -> None:
    Path("lines.txt").write_text("".join(f"{line}\n" for line in lines))
    with Path("lines.txt").open() as source:
        done = home.run(*args, "--lines", stdin=source.fileno())
    expect(done.returncode, 0, f"exit code of {args[0]} --lines at {home.name} ({done.stderr})")


def messages(sender: Home, receiver: Home) -> None:
    sent = [send(sender, receiver, "text", "--header", "trace=7", until="delivered") | {"headers": {"trace": "7"}}]
    sent.append(send(sender, receiver, "large", until="delivered"))
    lines = [f"line {number}" for number in range(LINES)]
    pipe_lines(sender, lines, "send", receiver.did)
    sent += [{"text": line} for line in lines]
    expect(receiver.drain(len(sent)), sent, f"messages to {receiver.name}")
    sender("send", receiver.did, "single", "--no-hold", "--receipt=proof", "--wait", "90")
    receiver("receipt", "verify", "proof")
    Path("proof").unlink()
    expect(receiver.drain(1), [{"text": "single"}], f"single transaction to {receiver.name}")


def requests(caller: Home, server: Home) -> None:
    flags = ("--namespace", "calls")
    command = [*server.command, "recv", *flags, "--exec", HANDLER, "--reply", "--error-exit", "1"]
    worker = subprocess.Popen(command, env=server.program.env, stdin=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    server.program.daemons["worker"] = worker
    request = ("request", server.did, *flags, "--timeout", "60s")
    wait_for(f"a reply of {server.name}", lambda: caller.text(*request, "question") == "answer to question")
    expect(caller(*request, "nonsense", exits=(3,))["error"], "request/failed", f"error reply of {server.name}")
    worker.terminate()
    worker.wait(TIMEOUT_SECONDS)


def files(owner: Home, reader: Home) -> None:
    folder, copy = Path(f"from-{owner.name}"), Path(f"copy-at-{reader.name}")
    contents = {"large": os.urandom(3 << 20), "below/small": b"small", "empty": b""}
    for name, content in contents.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_bytes(content)
    reader("fetch", owner("share", str(folder))["ticket"], "-o", str(copy))
    offer = owner("share", str(folder / "large"))
    reader("fetch", offer["ticket"], "-o", str(copy / "alone"))
    for name, content in (contents | {"alone": contents["large"]}).items():
        expect((copy / name).read_bytes() == content, True, f"content of {name} at {reader.name}")
    owner("ref", "revoke", str(offer["number"]), "--reason", "outdated")
    refusal = reader("fetch", offer["ticket"], "-o", "never", exits=(1,))
    expect("outdated" in refusal["message"], True, f"revocation reason in {refusal}")


def mail(sender: Home, holder: Home, receiver: Home) -> None:
    """The sender is off while the receiver collects."""
    send(sender, receiver, "before the mail", until="delivered")
    receiver.drain(1)
    receiver.stop()
    held = send(sender, receiver, "mail", until="held")
    wait_for(f"the mail at {holder.name}", lambda: holder("inbox", "list")["inboxes"])
    sender.stop()
    receiver.start()
    expect(receiver.drain(1), [held], f"mail to {receiver.name}")
    sender.start()
    await_state(sender, held["id"], "delivered")


def groups(hub: Home, peer: Home, sensor: Home, pump: Home) -> None:
    members = (peer, sensor, pump)
    hub("group", "create", "team")
    for home in members:
        home("group", "join", hub.text("group", "invite", "team", home.key, *(["--host"] if home is peer else [])))
        wait_for(f"the group key at {home.name}", partial(home, "group", "sync", "team"))
    counts = {"hub": LINES, "peer": LINES, "sensor": 3, "pump": 3}
    for home in (hub, *members):
        pipe_lines(home, [f"{home.name} {number}" for number in range(counts[home.name])], "group", "post", "team")
    for home in (*members, hub):
        await_posts(home, counts)

    hub("group", "remove", "team", sensor.did)
    hub("group", "post", "team", f"hub {LINES}")
    counts["hub"] += 1
    for home in (peer, pump):
        await_posts(home, counts)
    expect(f"hub {LINES}" in sensor.posts(), False, "a post after the removal")

    hub.stop()
    pump("group", "post", "team", "pump 3")
    counts["pump"] += 1
    wait_for("the second host", lambda: pump("group", "sync", "team", "--host", peer.did))
    await_posts(peer, counts)
    hub.start()
    for home in (peer, hub):
        await_posts(home, counts)


def ring(first: Program, second: Program) -> None:
    """Four ring nodes and their leaves send to all others at once, so each program relays bursts of either."""
    gateways = [Home(program, f"ring{number}") for number, program in enumerate((first, first, second, second))]
    leaves = [Home(program, f"leaf{number}") for number, program in enumerate((first, second, first, second))]
    homes = gateways + leaves
    urls = [f"http://127.0.0.1:{port}" for port in PORTS.values()]
    for gateway, leaf, url in zip(gateways, leaves, urls, strict=True):
        gateway("init", "--listen", url.removeprefix("http://"))
        gateway.start()
        if url != urls[0]:
            gateway("peer", "add", urls[0])
        leaf("init", "--listen", "127.0.0.1:0")
        leaf("config", "set", "role", "leaf")
        leaf.start()
        leaf("peer", "add", url)
    # These fill several bundles, which then wait for their links together.
    lines = [f"{number:0100}" for number in range(LINES)]
    Path("burst.txt").write_text("".join(f"{line}\n" for line in lines))

    def send_to_all(sender: Home) -> None:
        for receiver in (home for home in homes if home is not sender):
            sender.reach(receiver)
            with Path("burst.txt").open() as source:
                done = sender.run("send", receiver.key, "--lines", stdin=source.fileno())
            expect(done.returncode, 0, f"exit code of {sender.name}'s send to {receiver.name} ({done.stderr})")

    with ThreadPoolExecutor(len(homes)) as pool:
        list(pool.map(send_to_all, homes))
    for receiver in homes:
        for sender in (home for home in homes if home is not receiver):
            received = [message["text"] for message in receiver.drain(LINES, "--from", sender.did)]
            expect(received, lines, f"messages from {sender.name} to {receiver.name}")
        # A node closes a link on which it gets a signature that it cannot read.
        expect(receiver("status")["counters"]["links_cut"], 0, f"links that {receiver.name} closed")
    for home in reversed(homes):
        home.stop()


def exchange(first: Program, second: Program) -> None:
    ring(first, second)
    homes = [Home(first, "hub"), Home(second, "peer"), Home(second, "sensor"), Home(first, "pump")]
    hub, peer, sensor, pump = homes
    Path("large.txt").write_text(LARGE_TEXT)
    create_overlay(homes, PORTS)
    pump("peer", "add", f"http://127.0.0.1:{PORTS['peer']}")
    for one, other in ((hub, peer), (peer, hub)):
        for scene in (messages, requests, files):
            scene(one, other)
    for one, other in ((hub, sensor), (sensor, hub)):
        messages(one, other)
    send(pump, sensor, "command of a member", until="rejected")
    mail(peer, hub, pump)
    groups(*homes)
