"""Published names, and groups without tickets."""

import time
from pathlib import Path

import pytest

from overlane import Node, OverlaneError


def test_members_of_a_team_know_each_other(tmp_path: Path) -> None:
    with (
        Node(tmp_path / "hub", private=True, settings={"overlay.names": "true"}) as hub,
        Node(tmp_path / "ann") as ann,
        Node(tmp_path / "ben") as ben,
    ):
        ann.join(hub.invite("ann"))
        ben.join(hub.invite("ben"))
        while sum(bool(member.published_name) for node in (ann, ben) for member in node.members()) < 4:
            time.sleep(0.05)
        ann.send("ben", "hello")
        [message] = ben.receive(wait=60)
        assert (message.sender_name, message.sender_published_name) == (None, "ann")
        assert [member.answers for member in ann.members(ping=True)] == [True] * 3

        lunch = ann.create_group("lunch")
        assert sorted(lunch.invite_all().invited) == sorted([hub.did, ben.did])
        lunch.post("noon?")
        assert ben.join_group("lunch", owner="ann").id == lunch.id
        assert ben.join_group("lunch").read_after(wait=60).posts[0].author_published_name == "ann"

        hub.add_contact("anna", ann.did)
        hub.add_contact("ann", ben.did)
        while not any(member.moved_name for member in ann.members()):
            time.sleep(0.05)
        with pytest.raises(OverlaneError, match="contact/name_moved"):
            ann.send("ann", "hello")
        ann.accept_name("ann")
        assert ann.send("ann", "hello").to == ben.did
