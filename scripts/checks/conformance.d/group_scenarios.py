"""Groups and files, between two daemons that each have a client of the same kind."""

import time
from pathlib import Path

from scenarios import Scenario
from stage import PATIENCE_SECONDS, Caller, Stage, mock_server, until

GROUPS_AND_FILES: list[Scenario] = []
scenario = GROUPS_AND_FILES.append
BINARY = bytes(range(256))


def make_group(stage: Stage) -> tuple[Caller, Caller]:
    """Returns the callers of the owner, which is the peer, and of a member."""
    owner, member = stage.caller(stage.site.peer()), stage.caller(stage.site)
    created = owner.call("node.create_group", stage.namespace)
    assert member.call("node.join_group", owner.call("group.invite", stage.node.did)) == created
    return owner, member


def await_posts(reader: Caller, count: int) -> list[str | None]:
    """The bodies, in hexadecimal."""
    until(lambda: len(reader.call("group.read", limit=1000)) >= count, f"{count} posts")
    return [post.get("body") for post in reader.call("group.read", limit=1000)]


@scenario
def members_post_and_read(stage: Stage) -> None:
    owner, member = make_group(stage)
    first = member.call("group.post", BINARY, key="é 1")
    assert member.call("group.post", BINARY, key="é 1") == first
    later = member.call("group.post_batch", ["", "cafe", "é\n"])
    assert await_posts(owner, 4) == [BINARY.hex(), "", b"cafe".hex(), "é\n".encode().hex()]
    page = owner.call("group.read", limit=1)
    page += owner.call("group.read", start=page[0]["seq"] + 1)
    assert [(post["id"], post["author"]) for post in page] == [(id, stage.node.did) for id in [first, *later]]
    assert owner.call("group.read", start=page[-1]["seq"] + 1) == [] == member.call("group.refused")
    assert member.call("group.retry", []) == []
    assert member.fails("group.discard", [first]).startswith("group/not_kept")
    assert member.fails("group.post", bytes(70_000)).startswith("group/")
    assert member.fails("group.post_batch", [bytes(120)] * 1023 + [bytes(121)]).startswith("api/too_large")


@scenario
def concurrent_posts_keep_their_order(stage: Stage) -> None:
    owner, bodies = stage.caller(stage.site), [str(number) for number in range(30)]
    owner.call("node.create_group", stage.namespace)
    owner.call("post_concurrently", bodies)
    assert await_posts(owner, 30) == [body.encode().hex() for body in bodies]


@scenario
def groups_are_found_and_left(stage: Stage) -> None:
    owner, member = make_group(stage)
    group = member.call("node.group", stage.namespace)
    assert group in member.call("node.groups") and owner.call("node.group", group["id"]) == group
    assert member.call("node.group", stage.namespace.upper()) == group
    assert owner.call("node.create_group", stage.namespace, exist_ok=True) == group
    assert owner.fails("node.create_group", stage.namespace).startswith("group/name_taken")
    assert member.fails("node.create_group", stage.namespace, exist_ok=True).startswith("group/name_taken")
    ticket = owner.call("group.invite", stage.node.did, history=True)
    assert member.call("node.join_group", ticket) == group
    assert member.fails("node.join_group", ticket, name="another").startswith("group/known_already")
    assert stage.node.did in owner.call("group.info")["members"]
    owner.call("group.remove", stage.node.did)
    assert owner.call("group.info")["members"] == [stage.site.peer().node.did]
    member.call("group.leave")
    assert member.fails("node.group", stage.namespace).startswith("api/no_such_group")


@scenario
def tag_is_invited_with_history(stage: Stage) -> None:
    peer, absent = stage.site.peer(), "ab" * 20
    owner, member = stage.caller(peer), stage.caller(stage.site)
    owner.call("node.create_group", stage.namespace)
    owner.call("group.post", "early")
    # A removal changes the key, and makes the account a former member.
    former = "cd" * 20
    owner.call("group.invite", former, member=False)
    owner.call("group.remove", former)
    for did in stage.node.did, absent, former:
        peer.node.tag(did, "sensors")
    peer.node.block(absent)
    invitation = owner.call("group.invite_tag", "sensors", history=True)
    assert invitation["invited"] == [stage.node.did] and set(invitation["left_out"]) <= {absent}
    assert invitation["former"] == [former]
    member.call("node.join_group", invitation["ticket"])
    assert [post.get("body") for post in member.call("group.read")] == [b"early".hex()]


@scenario
def subscription_outlasts_a_kill(stage: Stage) -> None:
    owner, member = make_group(stage)
    owner.call("group.post_batch", ["ok first", "hold", "ok last"])
    worker = stage.worker(group=stage.namespace)
    stage.expect("begin hold 1")
    worker.kill()
    worker.wait()
    subscription = member.call("group.subscribe", stage.namespace)
    assert member.call("group.subscriptions") == [subscription]
    until(lambda: member.call("subscription.status")["lag"] == 2, "the lag")
    stage.release()
    assert stage.worker(group=stage.namespace, count=2).wait(PATIENCE_SECONDS) == 0
    ends = [line for line in stage.log().splitlines() if line.startswith("end")]
    assert ends == ["end ok first 1", "end hold 2", "end ok last 1"]
    status = member.call("subscription.status")
    assert (status["lag"], status["acked"], status.get("problem")) == (0, 3, None)
    member.call("subscription.unsubscribe")
    assert member.fails("subscription.status").startswith("subscription/unknown")


@scenario
def subscription_starts_later(stage: Stage) -> None:
    owner = stage.caller(stage.site)
    group = owner.call("node.create_group", stage.namespace)
    owner.call("group.post", "before")
    time.sleep(0.01)
    owner.call("group.subscribe", "from-now", start="now")
    owner.call("group.subscribe", "from-time", start=time.time())
    time.sleep(0.01)
    post = owner.call("group.post", "after")
    for name in "from-now", "from-time":
        [message] = stage.node.receive(namespace=name, limit=2, wait=PATIENCE_SECONDS)
        assert (message.text, message.sender) == ("after", stage.node.did)
        assert (message.headers["group"], message.headers["post"]) == (group["id"], post)


@scenario
def daemon_of_another_protocol_is_named(stage: Stage) -> None:
    headers = {"Overlane-Protocol": "3"}
    with mock_server(lambda _: (200, {"did": "", "open": False, "groups": []}, headers)) as (url, _):
        caller = stage.caller(stage.site, url=url, token="none")
        assert caller.call("node.groups") == []
        headers["Overlane-Protocol"] = "4"
        newer = caller.fails("node.groups")
        assert newer.startswith("api/other_protocol") and "upgrade this package" in newer
        headers.clear()
        older = caller.fails("node.groups")
        assert older.startswith("api/other_protocol") and "restart the daemon" in older


@scenario
def files_are_shared_and_revoked(stage: Stage) -> None:
    owner, holder = stage.caller(stage.site.peer()), stage.caller(stage.site)
    (stage.directory / "-my files/é").mkdir(parents=True)
    (stage.directory / "-my files/é/data").write_bytes(BINARY * 1000)
    folder, file = owner.call("node.share", "-my files"), owner.call("node.share", "-my files/é/data")
    fetched = holder.call("node.fetch", folder["ticket"], path="-")
    assert (fetched["hash"], fetched["owner"]) == (folder["hash"], stage.site.peer().node.did)
    assert (stage.directory / "-/é/data").read_bytes() == BINARY * 1000
    assert Path(holder.call("node.fetch", file["ticket"])["path"]) == stage.directory / "data"
    assert holder.fails("node.fetch", file["ticket"], path="-my files").startswith("share/")
    owner.call("node.revoke", file["number"], "out of date")
    until(lambda: "out of date" in holder.fails("node.fetch", file["ticket"], path="late"), "the reason")
    states = {share["number"]: (share["state"], share["holders"]) for share in owner.call("node.shares")}
    assert states[folder["number"]] == ("live", [stage.node.did]) and states[file["number"]][0] == "revoked"
    assert owner.fails("node.share", "missing").startswith("share/unreadable")


@scenario
def copied_share_outlasts_edits(stage: Stage) -> None:
    owner, holder = stage.caller(stage.site.peer()), stage.caller(stage.site)
    (stage.directory / "draft").write_bytes(BINARY)
    ticket = owner.call("node.share", "draft", copy=True)["ticket"]
    (stage.directory / "draft").write_bytes(b"edited")
    holder.call("node.fetch", ticket, path="downloads/", wait=True)
    assert (stage.directory / "downloads/draft").read_bytes() == BINARY


@scenario
def download_waits_for_its_owner(stage: Stage) -> None:
    peer, holder = stage.site.peer(), stage.caller(stage.site)
    (stage.directory / "data").write_bytes(BINARY)
    ticket = peer.node.share(stage.directory / "data").ticket
    with peer.frozen():
        assert holder.fails("node.fetch", ticket, path="copy", timeout=0.5).startswith(("share/cut_short", "Timeout"))
        assert stage.caller(stage.site).fails("close_during_fetch", ticket).startswith("node/closed")
        until(lambda: not any(b"fetch" in arguments for arguments in stage.processes().values()), "the program's end")
    assert Path(holder.call("node.fetch", ticket, path="copy")["path"]).read_bytes() == BINARY
