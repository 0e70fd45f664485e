"""Cursors, parts of a log, and a group's limits."""

from pathlib import Path

import pytest

from overlane import Node, OverlaneError, Page


def texts(page: Page) -> list[str]:
    return [post.text for post in page.posts]


def test_a_cursor_resumes_and_counts_what_it_missed(tmp_path: Path) -> None:
    with Node(tmp_path / "home") as node:
        group = node.create_group("events")
        group.post_batch(["old", "current"])
        first = group.read_after(limit=1)
        assert (texts(first), first.more) == (["old"], True)
        assert texts(group.read_after(first.cursor, start="now")) == ["current"]
        assert texts(group.read_after(start="last")) == ["current"]
        end = group.read_after(start="now", wait=0.1)
        assert (end.posts, end.missed, end.more) == ([], 0, False)

        group.set_retention(keep=7200, keep_latest=True)
        limits = group.set_retention(posts=256)
        assert (limits.keep_ms, limits.keep_posts, limits.keep_latest) == (7_200_000, 256, True)
        assert group.retention() == limits
        group.post_batch(map(str, range(300)))
        page = group.read_after(end.cursor, limit=256)
        assert page.missed >= 44 and texts(page) == [str(number) for number in range(page.missed, 300)]
        usual = group.set_retention(reset=True)
        assert (usual.keep_ms, usual.keep_latest) == (None, False)
        with pytest.raises(OverlaneError, match="not a group cursor"):
            group.read_after("00")


def test_a_member_joins_with_the_last_posts(tmp_path: Path) -> None:
    with Node(tmp_path / "hub") as hub, Node(tmp_path / "pump") as pump:
        pump.join(hub.invite())
        config = hub.create_group("config")
        config.post_batch(["1", "2", "3"])
        ticket = config.invite(pump.did, history=True)
        with pytest.raises(OverlaneError, match="only one"):
            pump.join_group(ticket, start="now", publish_only=True)
        joined = pump.join_group(ticket, last=2)
        joined.subscribe("settings", start="last")
        assert [message.text for message in pump.receive(namespace="settings", limit=3, wait=60)] == ["3"]
        assert texts(joined.read_after()) == ["2", "3"]


def test_a_member_reads_its_unsent_posts(tmp_path: Path) -> None:
    with Node(tmp_path / "pump") as pump:
        with Node(tmp_path / "hub") as hub:
            pump.join(hub.invite())
            group = pump.join_group(hub.create_group("readings").invite(pump.did))
            assert group.unsent() == []
        ids = group.post_batch(map(str, range(300)))
        assert [(post.id, post.text) for post in group.unsent()] == list(zip(ids, map(str, range(300)), strict=True))


def test_a_read_says_whether_it_is_current(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    with Node(tmp_path / "hub") as hub, Node(tmp_path / "pump") as pump:
        pump.join(hub.invite())
        state = hub.create_group("state")
        state.post("on")
        group = pump.join_group(state.invite(pump.did, history=True))
        assert texts(group.read_after(wait=60)) == ["on"]
        assert state.read().current and group.read_after().current
    with Node(tmp_path / "pump") as pump:
        group = pump.group("state")
        posts, page = group.read(), group.read_after(start="last")
        assert ([post.text for post in posts], posts.current, page.current) == (["on"], False, False)
    assert caplog.text.count("newer posts may be missing") == 1
