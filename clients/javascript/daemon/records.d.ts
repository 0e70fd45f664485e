// The plain objects that only a daemon's client takes and returns.
import type * as Tab from "../records.js";
import type { Body } from "../records.js";
import type { RemoteObject } from "./methods.js";

export interface OpenOptions {
  /** Whether to start a daemon if the home has none, which is the default. */
  start?: boolean | undefined;
  /** `HOST:PORT` of a started daemon. A new home gets a free loopback port by default. */
  listen?: string | undefined;
  /** Lets anyone who knows the node's URL join it and send to it. Otherwise a new home founds a team. */
  open?: boolean | undefined;
  /** The same as `team`. */
  private?: boolean | undefined;
  /** Makes the home the owner of a team. A started daemon's home saves it, like `--team`. */
  team?: boolean | undefined;
  /** Configuration keys of a started daemon, as for `overlane run --set`. A running daemon keeps its own. */
  settings?: Record<string, string> | undefined;
  /** The `overlane` program, if it is not on the path. */
  program?: string | undefined;
  /** The daemon's `api.listen` as `http://HOST:PORT`, in place of a home. It needs `token`. */
  url?: string | undefined;
  /** The daemon's or an application's API token. */
  token?: string | undefined;
  /** How long the daemon may take beyond a call's own wait: by default 5 s, or 30 s for a call that has none. */
  responseTimeoutMs?: number | undefined;
}

export interface SendOptions extends Tab.SendOptions {
  /** The command line's name for `key`. If both are given, `key` counts. */
  id?: string | undefined;
  /** Also wait up to this long for the delivery. */
  waitMs?: number | undefined;
}

export interface RequestOptions extends Tab.RequestOptions, Pick<SendOptions, "id"> {}

export interface ReceiveOptions extends Tab.ReceiveOptions {
  /** The consumer's name in `overlane queue list` and on the dashboard. */
  name?: string | undefined;
}

/** For a request, the result is the reply: a `Body`, `{ body, headers }`, or nothing. The signal aborts at the time limit. */
export type Handler = (message: Message, context: { signal: AbortSignal }) => unknown;

export interface InviteOptions {
  /** In a team, the name of the ticket's one user. It excludes `uses`. */
  name?: string | undefined;
  /** In a private overlay, the tags that its users get. */
  tags?: string[] | undefined;
  /** Where others reach this node, if that differs from its listen address. */
  urls?: string[] | undefined;
  /** In a private overlay, how many accounts the ticket admits. */
  uses?: number | undefined;
  /** In a private overlay, how long the ticket is valid. */
  expiresMs?: number | undefined;
  /** The ticket is for a fleet. It needs `uses`. */
  shared?: boolean | undefined;
  /** Its users accept messages only from administrators. */
  confined?: boolean | undefined;
  /** The ticket is for a server at this URL, which this node dials. */
  server?: string | undefined;
}

export interface Member {
  did: string;
  state: "member" | "removed";
  name?: string;
  tags: string[];
  /** Those of its `tags` that only this node knows, and that grant nothing. */
  localTags: string[];
  /** Whether it accepts messages only from administrators. */
  confined: boolean;
  /** Absent if this node cannot know. */
  online?: boolean;
  lastSeenMs?: number;
}

export interface ReplaceOptions extends Pick<InviteOptions, "expiresMs" | "server" | "urls"> {
  /** Leaves open the shared ticket that admitted the member. */
  keepTicket?: boolean | undefined;
}

export interface Replacement {
  /** A secret, with which the new machine joins. */
  ticket: string;
  /** The account that was removed. */
  did: string;
  name: string;
  tags: string[];
  confined: boolean;
  /** The mails from the old machine that servers still hold. They are delivered only if it is readmitted. */
  setAsideMails: number;
  /** The groups that the old machine owned, as far as this node knows them. They must be created again. */
  groups: string[];
  /** The messages that wait for the old machine in this node's outbox. */
  backlog?: number;
}

export interface Contact {
  did: string;
  name?: string;
  blocked: boolean;
  /** Absent if it has none. */
  tags?: string[];
}

/** All messages of a batch must have the same `ttlMs`. */
export interface BatchMessage extends Omit<SendOptions, "fileName" | "receipt" | "waitMs"> {
  body: Body;
}

export interface MessageInfo extends Omit<Tab.MessageInfo, "mail"> {
  /** The sender's name, if it is a contact. */
  fromName?: string;
}

export interface Message extends MessageInfo, Omit<Tab.Message, "mail"> {
  /** Answers a request and acknowledges it in the same commit. If its caller has given up, this only logs a warning. */
  reply(body: Body, options?: Pick<SendOptions, "headers">): Promise<void>;
}

export interface GroupInviteOptions {
  /** Let the account read the earlier posts. Without it, it reads none of them. */
  history?: boolean | undefined;
  /** Let it store and serve the log. */
  host?: boolean | undefined;
  /** False makes it only a host, which cannot read the posts. */
  member?: boolean | undefined;
  /** Let a member of a table write to it. */
  writer?: boolean | undefined;
}

/** The result of `inviteTag` and `inviteAll`. */
export interface Invitation {
  /** The ticket for all of them. */
  ticket: string;
  invited: string[];
  /** The accounts that were members before. */
  already: string[];
  /** The accounts that could not be added, each with the reason. */
  leftOut: Record<string, string>;
  /** The accounts that were skipped, because they had been removed or had left. `invite` readmits one. */
  former: string[];
}

export interface GroupInfo extends Tab.GroupInfo {
  /** Set while this node's disk has no room for posts. */
  noRoom?: true;
}

/** How much of a group this node keeps. It evicts the oldest posts beyond any limit, but a host refuses posts at the default sizes. */
export interface Retention {
  /** `Infinity` if posts do not expire. */
  keepMs: number;
  keepPosts: number;
  keepMaxBytes: number;
  /** Whether each author's last post outlasts the limits. */
  keepLatest: boolean;
}

/** The limits that `setRetention` changes. Omitted ones stay. */
export interface RetentionOptions {
  keepMs?: number | undefined;
  posts?: number | undefined;
  maxBytes?: number | undefined;
  keepLatest?: boolean | undefined;
  /** First return to the node's `groups.keep_*` settings. */
  reset?: boolean | undefined;
}

export interface PostOptions extends Tab.PostOptions {
  /** How long to wait for room while too many posts are unsent, 30 s by default. */
  waitMs?: number | undefined;
}

/** The progress of a subscription, in posts. */
export interface SubscriptionStatus {
  name: string;
  /** The unacknowledged posts, including the parked ones. Absent while this node is not in sync with a host. */
  lag?: number;
  parked: number;
  acked: number;
  /** The posts that this node cannot decrypt, or whose author it refuses. */
  skipped: number;
  /** The posts that retention evicted before they reached the queue. */
  missed: number;
  /** An error code that says why it is stuck. */
  problem?: string;
}

/** A file or folder that this node has begun to share. */
export interface Share {
  /** Names it for `revoke`, also after a restart. */
  number: number;
  /** Lets its holder fetch the content. In a team with several members, only a member can. */
  ticket: string;
  /** A folder's ends with `/`. */
  name: string;
  size: number;
  /** The BLAKE3 hash, in hexadecimal. */
  hash: string;
  /** How many symbolic links and special files of a folder are left out. */
  skipped: number;
}

/** An entry of `shares`. */
export interface ShareStatus extends Pick<Share, "number" | "name" | "size"> {
  path: string;
  /** `unavailable` while the content is missing or has changed. */
  state: "live" | "revoked" | "broken" | "unavailable";
  /** Why it cannot be fetched. */
  reason?: string;
  /** The accounts that have used its ticket. */
  holders: string[];
}

/** A complete download, whose hash has been verified. */
export interface Fetched extends Pick<Share, "size" | "hash"> {
  path: string;
  /** Chosen by the owner, so treat it as untrusted text. */
  name: string;
  /** The DID of the node that shares it. */
  owner: string;
}

export interface CallOptions {
  /** Gives up with `refs/timeout` after this time. The method may still run. */
  timeoutMs?: number;
  /** Gives up when it aborts. */
  signal?: AbortSignal;
}

/** The remote call that a method is answering. */
export interface RemoteCall {
  /** The DID of the node that sent or forwarded it, or undefined for a program on this node. */
  readonly caller: string | undefined;
  /** It is unique, and the same each time that this call runs. */
  readonly key: string;
  /** Whether the call may already have run before a restart. */
  readonly isRepeat: boolean;
  /** Aborts once nobody waits for the answer. */
  readonly signal: AbortSignal;
}

/** A function that calls a remote method. Without a timeout, it waits for as long as the owner is offline. */
export interface RemoteMethod<A extends unknown[] = any[], R = any> {
  (...values: A): Promise<R>;
  /** The same method with a timeout or a signal. */
  withOptions(options: CallOptions): RemoteMethod<A, R>;
  /** Makes a one-way call, and resolves once it is on this node's disk. */
  notify(...values: A): Promise<void>;
  /** Makes a one-way call without waiting for room. Resolves to false if the object is gone or too far behind. */
  tryNotify(...values: A): Promise<boolean>;
}

/** A method gets the caller's object as a `Remote`, and a handle of its owner's object as that object. */
type Sent<A> = {
  [K in keyof A]: A[K] extends Record<string, RemoteMethod<any>> ? A[K] | RemoteObject : Argument<A[K]>;
};

type Argument<V> = V extends RemoteObject ? Remote<V> : V | Decoded<V>;

type Received<R> = R extends RemoteObject ? Remote<R> : Decoded<R>;

/** The form in which a value arrives. An object inside it also keeps its class, so the owner's types still fit. */
type Decoded<V> =
  V extends string | number | boolean | null | Uint8Array | Function ? V
  : V extends undefined ? null
  : V extends bigint ? number | bigint
  : V extends RemoteObject ? Remote<V> & V
  : V extends ReadonlyMap<infer K, infer E> ? ([K] extends [string] ? { [_ in K]: Decoded<E> } : Map<Decoded<K>, Decoded<E>>)
  : V extends ReadonlySet<infer E> ? Decoded<E>[]
  : V extends readonly (infer E)[] ? (E[] extends V ? Decoded<E>[] : { [I in keyof V]: Decoded<V[I]> })
  : V extends object ? { [F in keyof V]: Field<V[F]> }
  : V;

/** An undefined field is left out. */
type Field<V> = V extends undefined ? V : Decoded<V>;

/** It is empty for a program whose libraries lack `Symbol.dispose`. */
type Releasable = { [_ in SymbolConstructor extends { dispose: infer S extends symbol } ? S : never]: () => void };

/** Another program's object, with the methods of the class or interface `T`. `using` releases it. */
export type Remote<T = Record<string, (...values: any[]) => any>> = Releasable & {
  readonly [K in keyof T as T[K] extends Function ? Exclude<K, symbol | `_${string}`> : never]:
    T[K] extends (...values: infer A) => infer R ? RemoteMethod<Sent<A>, Received<Awaited<R>>> : never;
};

/** The `Duplex` of Node.js, or `any` in a project without its declarations. */
// @ts-ignore
export type Duplex = import("node:stream").Duplex;
