"""Tables, and groups to which only the owner posts."""

from pathlib import Path

import pytest

from overlane import Entry, Marker, Node, OverlaneError


def test_a_writer_changes_a_table_also_offline(tmp_path: Path) -> None:
    with Node(tmp_path / "shop") as shop:
        with Node(tmp_path / "office") as office:
            shop.join(office.invite())
            prices = office.create_table("prices", writers=[shop.did])
            prices.put_batch({f"{number:04}": "1" for number in range(1024)})
            prices.put("4711", b"\xff")
            shop.join_group(prices.group.invite(shop.did))
            copy = shop.table("prices")
            events = copy.watch("47")
            first = next(event for event in events if isinstance(event, Entry))
            assert (first.key, first.value, first.author) == ("4711", b"\xff", office.did)
            assert Marker(current=True) in events
            prices.delete("4711")
            deletion = next(events)
            assert isinstance(deletion, Entry) and deletion.value is None
            assert copy.get("4711").entry is None
        assert Marker(current=False) in events
        copy.put("note", "offline")
        listing = copy.list()
        assert (len(listing.entries), listing.current) == (1025, False)
        assert (listing.entries[-1].text, listing.entries[-1].unsent) == ("offline", True)


def test_a_group_has_one_kind(tmp_path: Path) -> None:
    with Node(tmp_path / "home") as node:
        assert node.create_group("news", only_owner_posts=True).info().kind == "owner_log"
        with pytest.raises(OverlaneError, match="not a table"):
            node.table("news")
        with pytest.raises(OverlaneError, match="already exists"):
            node.create_table("news", exist_ok=True)
        table = node.create_table("prices")
        assert node.create_table("prices", exist_ok=True).id == table.id
        with pytest.raises(OverlaneError, match="too large"):
            table.put("key", bytes(60_000))
