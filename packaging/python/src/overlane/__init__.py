"""A client of the Overlane daemon: `Node` blocks, and `AsyncNode` has the same methods for asyncio."""

from ._blocking import Consumer, Node
from ._consumer import AsyncConsumer, Retry
from ._node import AsyncNode
from ._records import (
    Batch,
    Body,
    Contact,
    Fault,
    Member,
    Message,
    Outgoing,
    OverlaneError,
    Recipient,
    Reply,
    SendState,
    SendStatus,
)

__all__ = [
    "AsyncConsumer",
    "AsyncNode",
    "Batch",
    "Body",
    "Consumer",
    "Contact",
    "Fault",
    "Member",
    "Message",
    "Node",
    "Outgoing",
    "OverlaneError",
    "Recipient",
    "Reply",
    "Retry",
    "SendState",
    "SendStatus",
]
