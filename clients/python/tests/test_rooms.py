"""A group's live messages and presence."""

import asyncio
from itertools import islice
from pathlib import Path

from test_client import daemon, fails

from overlane import AsyncNode, Node, PresenceChange
from overlane._rooms import Changes


def test_members_see_and_hear_each_other_until_a_removal(tmp_path: Path) -> None:
    with Node(tmp_path / "ann") as ann, Node(tmp_path / "ben") as ben:
        ben.join(ann.invite())
        ann.add_contact("ben", ben.did)
        group = ann.create_group("room")
        at_ben = ben.join_group(group.invite(ben.did))
        assert group.who() == []
        presence = group.presence()
        assert [(change.change, change.member) for change in islice(presence, 2)] == [
            ("here", ann.did),
            ("current", None),
        ]
        with at_ben.live("pose").listen(latest=True) as listener:
            assert next(presence) == PresenceChange("joined", ben.did, "ben")
            assert group.live("pose").reach() == [ben.did]
            group.live("pose").send("up")
            message = next(listener)
            assert (message.sender, message.text, message.missed) == (ann.did, "up", 0)
        assert next(presence) == PresenceChange("left", ben.did, "ben")

        removed = at_ben.presence()
        group.remove(ben.did)
        with fails("live/not_a_member"):
            list(removed)


def test_presence_is_unknown_while_the_daemon_restarts(tmp_path: Path) -> None:
    async def main() -> list[str]:
        home = tmp_path / "home"
        with daemon(home) as first:
            async with AsyncNode(home, start=False) as node, (await node.create_group("room")).presence() as presence:
                changes = [await anext(presence), await anext(presence)]
                first.kill()
                first.wait()
                changes.append(await anext(presence))
                with daemon(home):
                    changes.append(await anext(presence))
        return [change.change for change in changes]

    assert asyncio.run(main()) == ["here", "current", "unknown", "current"]


def test_a_new_connection_yields_only_the_difference() -> None:
    changes = Changes()

    def after(*lines: str) -> list[str]:
        for line in lines:
            change, _, member = line.partition(" ")
            changes.push({"change": change, "member": member})
        return [f"{change.change} {change.member or ''}".strip() for change in iter(changes.pop, None)]

    assert after("here ann", "here ben") == []
    assert after("current") == ["here ann", "here ben", "current"]
    changes.interrupt()
    assert after("unknown", "here ann", "here cem") == ["unknown"]
    assert after("current") == ["left ben", "joined cem", "current"]
    assert after("joined dan", "left dan", "left ann") == ["left ann"]
