// The plain objects that a node takes and returns. Times are Unix milliseconds.

/** A message body. A string is sent as UTF-8. */
export type Body = string | ArrayBuffer | ArrayBufferView | Blob;

/** The category of an error, which says who must act. */
export type Fault = "usage" | "unreachable" | "refused_by_bound" | "rejected" | "store_failed_closed" | "peer_misbehaved";

export interface CodedError extends Error {
  /** A stable `area/reason` code. `overlane explain CODE` describes it. */
  readonly code: string;
  readonly fault: Fault;
}

export interface Abortable {
  /** Ends the wait. The call then rejects with the signal's reason. */
  signal?: AbortSignal | undefined;
}

/** The same as `RTCIceServer`, which a program for Node.js cannot name. */
interface IceServer {
  urls: string | string[];
  username?: string;
  credential?: string;
}

export interface NodeOptions {
  /** The network number, 1 by default. It is fixed when the identity is created. */
  network?: number | undefined;
  /** When to link over a WebSocket instead of WebRTC. The default is "fallback". */
  webSocket?: "fallback" | "always" | "never" | undefined;
  /** STUN and TURN servers. There are none by default. */
  iceServers?: IceServer[] | undefined;
  /**
   * Lets WebRTC use only the TURN servers in `iceServers`, so that other tabs do not learn this one's address.
   * If one tab of a shared node passes it, it applies to all.
   */
  relayOnly?: boolean | undefined;
  /** The outbox's budget, 128 MiB by default. */
  outboxBytes?: number | undefined;
  /** The receive queue's budget, 128 MiB by default. */
  queueBytes?: number | undefined;
  /** The delay of a failed message's first retry, 1000 by default. Later ones wait 4, 16 and 60 times as long. */
  retryMs?: number | undefined;
}

export interface OpenOptions extends NodeOptions, Abortable {
  /** If another tab has this node open, wait until it closes instead of failing with `store/locked`. */
  wait?: boolean | undefined;
  /** Share the node with the other tabs that pass this. One of them runs it, with its own options, and another takes over when it ends. */
  shared?: boolean | undefined;
}

export interface SendOptions {
  /** An idempotency key. For 7 days, a repeat to the same destination returns the first message. */
  key?: string | undefined;
  /** A label that receivers can select by. */
  namespace?: string | undefined;
  /** A name for the receiver to save the body under. The default is the name of a `File` body. */
  fileName?: string | undefined;
  /** How long to keep trying: 7 days by default, 30 at most. */
  ttlMs?: number | undefined;
  /** Sign the message on its own, so that `receipt` can prove its delivery. */
  receipt?: boolean | undefined;
  /** Sealed with the body; 1 KiB in all. */
  headers?: Record<string, string> | undefined;
}

export interface RequestOptions extends Pick<SendOptions, "namespace" | "headers">, Abortable {
  /** How long to wait for the reply: 5000 by default, an hour at most. No consumer gets the request after that. */
  timeoutMs?: number | undefined;
  /** An idempotency key. For 7 days, a repeat fails with `request/repeated` instead of running again. */
  key?: string | undefined;
}

export interface Reply {
  /** The request's id. */
  id: string;
  body: Uint8Array<ArrayBuffer>;
  headers?: Record<string, string>;
  /** Decodes the body as UTF-8. */
  text(): string;
}

export type SendState =
  | "queued"
  | "held"
  | "delivered"
  | "cancelled"
  | "expired"
  | "rejected"
  | "cancelled_unconfirmed"
  | "expired_unconfirmed";

export interface SendStatus {
  id: string;
  to: string;
  state: SendState;
  /** Whether the message has left the outbox. */
  final: boolean;
  /** Whether an earlier call had already queued this idempotency key. */
  duplicate: boolean;
  /** An error code that says why the message waits or was rejected. */
  problem?: string;
  /** The nodes that hold a copy while the destination is offline. */
  heldBy?: { did: string; untilMs: number }[];
  /** Set once a server has confirmed a `held` message, so that this node may go offline. The server keeps it until this Unix time. */
  serverUntilMs?: number;
  /** Set if the destination has confirmed a cancelled or expired message afterwards. The state stays as it is. */
  arrived?: true;
  namespace?: string;
  fileName?: string;
  bytes?: number;
  ackedBytes?: number;
}

export interface Selection {
  /** Only messages from this peer. */
  from?: string | undefined;
  /** Only messages in this namespace. */
  namespace?: string | undefined;
}

export interface ReceiveOptions extends Selection, Abortable {
  /** Go on with a sender's later messages while one waits for a retry. */
  unordered?: boolean | undefined;
  /** Redeliver a message that is not acknowledged in this time. By default there is no limit. */
  leaseMs?: number | undefined;
}

export interface NackOptions {
  /** Parks the message instead of retrying it, so that later ones pass it. */
  park?: boolean | undefined;
  /** Retry after this time, at most 30 days, instead of with backoff. */
  delayMs?: number | undefined;
  /** Why it failed. The first 1,000 bytes are kept with the message. */
  reason?: string | undefined;
  /** Count neither the attempt nor a failure. */
  unread?: boolean | undefined;
}

export interface ConsumeOptions extends Selection, Pick<ReceiveOptions, "unordered"> {
  /** The consumer's name in a daemon's `overlane queue list` and on its dashboard. */
  name?: string | undefined;
  /** How many handlers run at once, 1 by default. With more, messages can finish out of order. */
  concurrency?: number | undefined;
  /** After this time, abort the handler's signal and count a failure. By default there is no limit. */
  timeLimitMs?: number | undefined;
  /** How many messages are leased and acknowledged together. The default is `concurrency`. A crash repeats them all. */
  prefetch?: number | undefined;
  /** Stop after the handler has completed this many messages. */
  count?: number | undefined;
  /** Stop after this long without a message, unless a retry is due within 5 minutes. */
  idleTimeoutMs?: number | undefined;
  /** Stops the consumer, as `stop` does. */
  signal?: AbortSignal | undefined;
}

/** For a request, the result is the reply: a `Body`, `{ body, headers }`, or nothing. The signal aborts at the time limit. */
export type Handler = (message: Message, context: { signal: AbortSignal }) => unknown;

/** A running consumer. */
export interface Consumer {
  /** Resolves when the consumer has stopped, or rejects with the error that stopped it. */
  wait(): Promise<void>;
  /** Lets the running handlers finish, and returns the prefetched messages. A handler may call this too. */
  stop(): Promise<void>;
}

export interface MessageInfo {
  /** The same in every redelivery. */
  id: string;
  /** The sender's DID, which the node has verified. */
  from: string;
  /** The name that the overlay's owner has published for the sender. It grants nothing. */
  fromPublishedName?: string;
  /** The size of the body. */
  bytes: number;
  namespace: string;
  /** Chosen by the sender, so treat it as untrusted text. */
  fileName?: string;
  /** Absent if it has none. */
  headers?: Record<string, string>;
  /** Set if its sender waits for a `reply`. */
  request?: true;
  /** For a leased request, how much longer its sender waits. */
  timeoutMs?: number;
  /** 1 for the first delivery to a consumer. */
  attempt: number;
  /** How many attempts have failed. */
  failures: number;
  /** The last reason that was given for a failure. */
  reason?: string;
  /** In listings, the time until its retry if it waits for one. */
  retryInMs?: number;
  /** Whether the message was end-to-end encrypted. */
  sealed: boolean;
  /** Whether mail holders stored it while this node was offline. */
  mail: boolean;
  receivedMs: number;
}

export interface Message extends MessageInfo {
  /** Names this attempt, and works wherever `id` does. */
  lease: string;
  body: Uint8Array<ArrayBuffer>;
  /** Decodes the body as UTF-8. */
  text(): string;
  /** Deletes the message from the queue, and resolves when that is durable. */
  ack(): Promise<void>;
  /** Answers a request and acknowledges it in the same commit. Rejects with `request/not_waiting` if it has expired. */
  reply(body: Body, options?: Pick<SendOptions, "headers">): Promise<void>;
  /** Like `reply`, but the caller gets the error `request/failed` with this reason. */
  replyError(reason: string): Promise<void>;
  /**
   * Counts a failure and retries the message with backoff, or parks it. Without `delayMs` or `unread`, a request fails at
   * once. Does nothing once the lease has ended.
   */
  nack(options?: NackOptions): Promise<void>;
  /** Lets a timed lease end this long from now. Resolves to false if it had already ended. */
  extend(leaseMs: number): Promise<boolean>;
}

/** A message that was never stored. It needs no acknowledgement. */
export interface LiveMessage {
  /** The sender's DID, which the node has verified. */
  from: string;
  /** The sender's contact name. Only a daemon has contacts. */
  fromName?: string;
  /** The name that the overlay's owner has published for the sender. It grants nothing. */
  fromPublishedName?: string;
  body: Uint8Array<ArrayBuffer>;
  /**
   * How many messages of this sender in this namespace were dropped since the previous one that this listener got.
   * It is null if that is unknown, as after a restart of the sender.
   */
  missed: number | null;
  /** Decodes the body as UTF-8. */
  text(): string;
}

/** Yields items in `for await`, until it or its node is closed. */
export interface Listener<Item> {
  /** Resolves once the listener is in effect. It gets nothing that arrived before that. */
  readonly ready: Promise<void>;
  /** Stops listening, as leaving a `for await` loop does. */
  close(): void;
  /** Waits for the next item. */
  next(): Promise<IteratorResult<Item, undefined>>;
  /** Like `close`. */
  return(): Promise<IteratorResult<Item, undefined>>;
  [Symbol.asyncIterator](): Listener<Item>;
}

/** Yields live messages. It keeps the newest 64 of each sender, and senders take turns. */
export interface LiveListener extends Listener<LiveMessage> {}

export interface ListenOptions extends Abortable {
  /** Keep only the newest unread message of each sender, instead of 64. */
  latest?: boolean | undefined;
}

/** The live messages of one namespace. Each arrives at most once and in order, or is dropped and counted. */
export interface Live {
  readonly namespace: string;
  /**
   * Sends up to 16 KiB, and never waits for the destination. Calls keep their order without being awaited.
   * Rejects for bad input, or if the destination is known to refuse this node or this namespace (`live/refused`).
   */
  send(to: string, body: string | ArrayBuffer | ArrayBufferView): Promise<void>;
  /** Resolves to the destination's DID once it has answered. Rejects with `live/offline` or `live/refused`. */
  reach(to: string, options?: Abortable): Promise<string>;
  /** Starts a listener. Every listener gets every message. */
  listen(options?: ListenOptions): LiveListener;
}

/** The live messages of one namespace of a group. They go to the members that listen now. */
export interface GroupLive {
  readonly namespace: string;
  /**
   * Sends up to 16 KiB to each member that listens, including this node, and never waits for them. This node is here
   * for ten seconds afterwards. Rejects for bad input, or if the copies exceed the node's budget.
   */
  send(body: string | ArrayBuffer | ArrayBufferView): Promise<void>;
  /** Resolves to the DIDs of the members that listen, once a host has named them. Rejects with `live/no_host`. */
  reach(options?: Abortable): Promise<string[]>;
  /** Starts a listener, which keeps this node here. */
  listen(options?: ListenOptions): LiveListener;
}

/** One step of a group's presence. */
export interface PresenceChange {
  /** `here` names each member of the first list, and `current` ends it. `unknown` lasts until the next `current`. */
  change: "here" | "current" | "joined" | "left" | "unknown";
  /** The member's DID, unless the change is `current` or `unknown`. */
  member?: string;
  /** Its contact name, or else its published name, which grants nothing. */
  name?: string;
}

/**
 * Yields who is here in a group, a marker, and then who joins and leaves. This node is here until it is closed.
 * A slow reader gets the difference between what it has read and the present.
 */
export interface Presence extends Listener<PresenceChange> {}

export interface TableEntry {
  key: string;
  /** Absent only in a watch, where it means that the key was deleted. */
  value?: Uint8Array | undefined;
  /** The value, decoded as UTF-8. */
  text(): string;
  /** The DID of the account that wrote it, which the node has verified. */
  author: string;
  authorName?: string | undefined;
  /** The Unix time by the author's clock. */
  writtenMs: number;
  /** Whether this node wrote it, and no host has confirmed it yet. */
  unsent: boolean;
}

/** The result of a table's `get`. */
export interface Lookup {
  /** Undefined if the key has no value. */
  entry: TableEntry | undefined;
  /** Whether the node has synced with a host, and has not lost contact since. Otherwise a newer value may be missing. */
  current: boolean;
}

/** The result of a table's `list`. */
export interface TableListing {
  entries: TableEntry[];
  /** The entries of the whole table that this node cannot read. */
  unreadable: number;
  /** As in `Lookup`, and false if any entry is unreadable. */
  current: boolean;
}

/** A marker follows the present values, and comes again whenever `current` changes. */
export type TableEvent = ({ type: "put" | "delete" } & TableEntry) | { type: "marker"; current: boolean };

export interface GroupInfo {
  id: string;
  name: string;
  /** In an `owner_log`, only the owner posts. */
  kind: "log" | "owner_log" | "table";
  owner: string;
  /** The accounts that may write to a table besides its owner. */
  writers: string[];
  members: string[];
  hosts: string[];
  /** False after the owner has removed this node. */
  member: boolean;
  /** The number of posts on this node. */
  posts: number;
  /** This node's posts that no host has accepted yet. */
  waiting: number;
}

export interface Post {
  /** The post's number. To resume reading, pass `from: seq + 1`. */
  seq: number;
  id: string;
  author: string;
  /** The name that the overlay's owner has published for the author. */
  authorPublishedName?: string;
  writtenMs: number;
  /** Absent if this node cannot decrypt the post. */
  body?: Uint8Array<ArrayBuffer>;
  /** Decodes the body as UTF-8; empty if there is none. */
  text(): string;
}

/** One of this node's posts that no host has accepted yet. */
export interface UnsentPost extends Pick<Post, "id" | "writtenMs" | "body" | "text"> {}

/** A post of this node's that was refused or lost. It has no `body` if this node had evicted it. */
export interface RefusedPost extends Pick<Post, "id" | "body" | "text"> {
  /** An error code that says why. */
  code: string;
  refusedMs: number;
}

/** At most one of `from`, `last` and `publishOnly` may be given. They apply only to the first join. */
/** A name that the overlay's owner has published. It works wherever a DID does. */
export interface PublishedName {
  name: string;
  did: string;
  /** This node knew another account by the name, and refuses it until `acceptName`. */
  moved: boolean;
  /** The member was removed. It keeps the name until the owner gives it to another. */
  removed?: boolean;
}

export interface JoinGroupOptions extends Abortable {
  /** In a join by name: the group's owner, if several groups have that name. */
  owner?: string | undefined;
  /** The group's name on this node, instead of the owner's name for it. */
  name?: string | undefined;
  /** Fetch only the posts from this point on. The default is "beginning". */
  from?: "beginning" | "now" | Date | undefined;
  /** Fetch only this many of the earlier posts. */
  last?: number | undefined;
  /** Fetch no posts of others. */
  publishOnly?: boolean | undefined;
}

export interface PostOptions {
  /** An idempotency key. For 7 days, a repeat returns the first post. */
  key?: string | undefined;
}

/** Either `from` and `limit`, or `last` and `before`. */
export interface ReadOptions {
  /** The first number, 0 by default. */
  from?: number | undefined;
  /** The most posts, 100 by default. A page has at most 256. */
  limit?: number | undefined;
  /** Read this many of the latest posts. Fewer come only if this node has no more. */
  last?: number | undefined;
  /** Only posts with a lower number. The `seq` of a page's first post gives the page before it. */
  before?: number | undefined;
}

export interface ReadAfterOptions extends Abortable {
  /** Where to start without a cursor. "last" gives each author's last post, and then all later ones. */
  from?: "beginning" | "now" | "last" | undefined;
  /** The most posts, 100 by default. */
  limit?: number | undefined;
  /** How long to wait for a post. The default is not to wait. */
  waitMs?: number | undefined;
}

/** The posts after a cursor. */
export interface Page {
  posts: Post[];
  /** The position after them. Save it, and pass it to the next `readAfter`. */
  cursor: string;
  /** How many posts before them were evicted unread. */
  missed: number;
  /** Whether the node has further posts. */
  more: boolean;
  /** Whether the node has synced with a host since it was last offline. Otherwise newer posts may be missing. */
  current: boolean;
}

export interface Status {
  links: { peer: string; transport: "webrtc" | "websocket" }[];
  /** The saved peers, which the node redials. */
  peers: { url: string; did?: string; linked: boolean; error?: CodedError }[];
  /** Present in a private overlay. */
  overlay?: { owner: string; admitted: boolean };
  unread: number;
  /** Refused incoming transactions, counted by error code. */
  refused: Record<string, number>;
  /** Live messages since the node started, counted by outcome. */
  live: { outgoing: Record<string, number>; incoming: Record<string, number> };
  /** Present once the node has closed, if it could not hand over everything or cannot tell. */
  left?: Leftovers;
  /** The failure that stopped the node. */
  error?: CodedError;
}

/** The data that no other node had confirmed when the node closed. It stays stored, and the next `open` tries again. */
export interface Leftovers {
  /** `null` if the node could not count them, because it has failed or its storage does not answer. */
  messages: number | null;
  /** `null` as for `messages`. */
  posts: number | null;
  /** Whether the node was still dialling its server. To wait longer, await `ready` or `outcome` before `close`. */
  dialling: boolean;
}

export interface Usage {
  outbox: { messages: number; bytes: number };
  queue: { messages: number; bytes: number };
}

export type NodeEvent =
  | { type: "link_up"; peer: string }
  | { type: "link_down"; peer: string; reason: string }
  | { type: "dial_failed"; url: string; error: CodedError }
  | { type: "group"; group: string }
  | { type: "closed"; error?: CodedError };

export interface TicketInfo {
  kind: "url" | "ticket" | "invitation" | "group" | "file";
  network?: number;
  did?: string;
  urls: string[];
}
