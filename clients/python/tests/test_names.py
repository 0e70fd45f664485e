"""Published names, and groups without tickets."""

import os
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest
from test_client import daemon

from overlane import Node, OverlaneError


def test_members_of_a_team_know_each_other(tmp_path: Path) -> None:
    with (
        Node(tmp_path / "hub", team=True) as hub,
        Node(tmp_path / "ann") as ann,
        Node(tmp_path / "ben") as ben,
    ):
        ben.join(hub.invite("ben"))
        ann.join(hub.invite("ann"))
        ann.send("ben", "hello")
        [message] = ben.receive(wait=60)
        assert (message.sender_name, message.sender_published_name) == ("ann", "ann")
        assert [member.answers for member in ann.members(ping=True)] == [True] * 3

        lunch = ann.create_group("lunch")
        assert sorted(lunch.invite_all().invited) == sorted([hub.did, ben.did])
        lunch.post("noon?")
        assert ben.join_group("lunch", owner="ann").id == lunch.id
        assert ben.join_group("lunch").read_after().posts[0].author_published_name == "ann"

        hub.rename_member("ann", "anna")
        hub.rename_member("ben", "ann")
        while not any(member.did == ben.did and member.name == "ann" for member in ann.members()):
            time.sleep(0.05)
        assert ann.send("ann", "hello").to == ben.did


def test_a_tag_brings_its_table_and_passes_to_a_replacement(tmp_path: Path) -> None:
    with Node(tmp_path / "office") as office, Node(tmp_path / "old") as old, Node(tmp_path / "new") as new:
        office.create_table("prices", for_tag="shop").put("4711", "4.50")
        old.join(office.invite("till", tags="shop", confined=True))
        office.tag_member("till", "north", "south")
        office.untag_member("till", "south")
        with pytest.raises(OverlaneError, match="group/not_administrator"):
            old.create_group("own", for_tag="shop")

        replaced = office.replace_member("till")
        assert (replaced.did, replaced.tags, replaced.confined) == (old.did, ["north", "shop"], True)
        new.join(replaced.ticket)
        entry = new.table("prices").get("4711").entry
        assert entry and entry.value == b"4.50"
        assert office.send("till", "hello").to == new.did
        office.remove_member("till")
        assert [member.state for member in office.members()] == ["removed"] * 2


def test_a_team_is_saved_and_its_server_lets_a_sender_leave(tmp_path: Path) -> None:
    Node(tmp_path / "hub", team=True).close()
    with Node(tmp_path / "ann") as ann:
        with Node(tmp_path / "hub") as hub:
            with Node(tmp_path / "ben") as ben:
                ben.join(hub.invite("ben"))
            ann.join(ticket := hub.invite("ann"))
            in_six_days_ms = (time.time() + 6 * 86_400) * 1000
            sent = ann.send_status(ann.send("ben", "hello").id, wait=60, until="settled")
            assert sent.state == "held" and (sent.server_until_ms or 0) > in_six_days_ms, sent
            recipients = ann.send_status(ann.send_many("hello", all=True).id, wait=60, until="settled").recipients
            assert {each.to: bool(each.server_until_ms) for each in recipients} == {hub.did: False, ben.did: True}
        assert ann.send("ben", "later").server_until_ms is None
        assert ann.join(ticket) == hub.did


def test_an_idle_limit_begins_once_the_node_has_read_its_mail(tmp_path: Path) -> None:
    with Node(tmp_path / "hub", team=True) as hub, Node(tmp_path / "ann") as ann:
        with Node(tmp_path / "ben") as ben:
            ben.join(hub.invite("ben"))
        ann.join(hub.invite("ann"))

        def restarted_with_mail(text: str) -> Node:
            assert ann.send_status(ann.send("ben", text).id, wait=60, until="settled").state == "held"
            return Node(tmp_path / "ben")

        with restarted_with_mail("received") as ben:
            ben.ack(*(messages := ben.receive(wait=0.001)))
        with restarted_with_mail("consumed") as ben:
            ben.consume(messages.append, idle_timeout=0.001).wait()
        with restarted_with_mail("awaited") as ben:
            assert ben.ready()
            messages += ben.receive(wait=0)
        assert [message.text for message in messages] == ["received", "consumed", "awaited"]


def test_the_daemon_s_wait_for_a_sync_does_not_count_as_silence(tmp_path: Path) -> None:
    with daemon(tmp_path / "host") as process, Node(tmp_path / "ann") as ann:
        with Node(tmp_path / "host") as host:
            ann.join(host.invite())
            ticket = host.create_group("lunch").invite(ann.did)
        ann.join_group(ticket)
        process.send_signal(signal.SIGSTOP)
        os.waitpid(process.pid, os.WUNTRACED)
        try:
            # The daemon gives the silent host 5 s.
            with Node(tmp_path / "ann", response_timeout=4) as impatient:
                assert impatient.group("lunch").read_after(start="now", wait=0.1).posts == []
        finally:
            process.send_signal(signal.SIGCONT)


def test_the_guide_s_team_works(tmp_path: Path) -> None:
    example = Path(__file__).with_name("python.md").read_text().split("# team.py\n")[1].split("```")[0]
    assert subprocess.check_output([sys.executable, "-c", example], cwd=tmp_path) == b"ann lunch?\n"
