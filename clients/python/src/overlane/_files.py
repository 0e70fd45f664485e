"""Shared files and folders.

Downloads are the program's work, because it resumes them, checks their hash and unpacks folders safely.
"""

import asyncio
import math
import os
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any, Literal

from ._records import OverlaneError, parse

if TYPE_CHECKING:
    from ._node import AsyncNode

# A daemon in a sandbox, or of another user, gets a copy from the program instead.
HIDDEN_FROM_DAEMON = ("api/private_path", "share/unreadable")


@dataclass(slots=True)
class Share:
    """A file or folder that this node has begun to share."""

    number: int
    """Names it for `revoke`, also after a restart."""
    ticket: str
    """Lets its holder fetch the content. In a team with several members, only a member can."""
    name: str
    """A folder's ends with `/`."""
    size: int
    hash: str
    """The BLAKE3 hash, in hexadecimal."""
    skipped: int = 0
    """How many symbolic links and special files of a folder are left out."""


@dataclass(slots=True)
class ShareStatus:
    """An entry of `shares`."""

    number: int
    name: str
    size: int
    path: str
    state: Literal["live", "revoked", "broken", "unavailable"]
    """`unavailable` while the content is missing or has changed."""
    reason: str | None
    """Why it cannot be fetched."""
    holders: list[str]
    """The accounts that have used its ticket."""


@dataclass(slots=True)
class Fetched:
    """A complete download, whose hash has been verified."""

    path: Path
    name: str
    """Chosen by the owner, so treat it as untrusted text."""
    size: int
    hash: str
    owner: str
    """The DID of the node that shares it."""


async def share(node: "AsyncNode", path: str | os.PathLike[str], copy: bool) -> Share:
    absolute = _absolute(path)
    if copy:
        return parse(Share, await (await node._home_for("share")).transfer("share", "--copy", absolute))
    try:
        # Hashing takes as long as the content needs.
        report = await node._api.call("POST", "/v1/share", None, {"path": absolute}, limit=math.inf)
    except OverlaneError as error:
        if error.code not in HIDDEN_FROM_DAEMON or "url" in node._options or not os.path.exists(absolute):
            raise
        report = await node._session.home.transfer("share", absolute)
    return parse(Share, report)


def parse_share_status(report: Any) -> ShareStatus:
    return parse(ShareStatus, report | report["file"] | {"reason": report["reason"] and report["reason"]["text"]})


async def fetch(
    node: "AsyncNode", ticket: str, path: str | os.PathLike[str] | None, timeout: float | None, wait: bool
) -> Fetched:
    options, directory = ["--wait"] if wait or timeout is not None else [], Path.cwd()
    if path is not None:
        slash = os.sep if os.fspath(path).endswith(("/", os.sep)) else ""
        options.append(f"--output={_absolute(path)}{slash}")
    try:
        async with asyncio.timeout(timeout):
            report = await (await node._home_for("fetch")).transfer("fetch", "-", *options, stdin=ticket)
    except TimeoutError:
        message = f"the download has not finished in {timeout:g} s; fetch it again to resume it"
        raise OverlaneError("share/cut_short", "unreachable", message) from None
    return parse(Fetched, report | {"path": directory / report["path"], "owner": report["from"]})


def _absolute(path: str | os.PathLike[str]) -> str:
    # An empty path would name the working directory.
    if not os.fspath(path):
        raise ValueError("the path is empty")
    return str(Path(path).expanduser().absolute())
