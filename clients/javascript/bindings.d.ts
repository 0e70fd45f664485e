// The interface of bindings.js, which wasm-bindgen generates from the overlane-web crate.
import type {
  GroupInfo, LiveMessage, MessageInfo, NackOptions, NodeEvent, NodeOptions, Page, Post, PresenceChange, ReceiveOptions, RefusedPost, Reply,
  PublishedName, Selection, SendOptions, SendStatus, Status, TableEntry, TicketInfo, UnsentPost, Usage,
} from "./records.js";

type Bytes = Uint8Array<ArrayBuffer>;
type Outgoing = Omit<SendOptions, "receipt"> & { body: string | Uint8Array; alone?: boolean | undefined };
type Listed = MessageInfo & { body: Bytes };
/** Identifies a call of a sharing tab, and its repeats. */
export type CallId = { caller: string; number: number };
/** A peer, or the members of a group that listen. */
export type LiveTarget = string | { group: string };
/** The live messages of a namespace, or a group's presence. */
export type LiveSource = { group?: string; namespace: string } | { group: string; isHere: boolean };
export type Received = Listed & { lease: string };

interface StartOptions extends NodeOptions {
  name: string;
  lockWaitMs?: number;
  resumes?: string | undefined;
  draining?: boolean;
  freeBytes?: number | undefined;
  onEvent?: (event: NodeEvent) => void;
  /** For a shared node, whose lock the caller holds. After false, the node waits for `proceed`. */
  holdsLock?: () => boolean;
}

export default function init(options: { module_or_path: BufferSource | Response }): Promise<unknown>;
export function openNode(options: StartOptions): Promise<WebNode>;
export function checkOptions(options: StartOptions): void;
export function importIdentity(name: string, file: Uint8Array, passphrase: string): Promise<{ did: string; network: number }>;
export function deleteNode(name: string): Promise<void>;
export function describeTicket(text: string): TicketInfo;

export interface WebNode {
  readonly did: string;
  readonly didKey: string;
  readonly network: number;
  readonly created: boolean;
  /** Only the stand-in for a shared node has this, because its leases can pass to another tab. */
  readonly leases?: { areCertain(): boolean; has(received: Received): boolean; confirm(signal?: AbortSignal): Promise<void> };
  join(ticket: string, signal?: AbortSignal): Promise<{ did: string; url: string }>;
  leave(url: string): Promise<boolean>;
  connect(peer: string, signal?: AbortSignal): Promise<void>;
  names(): Promise<PublishedName[]>;
  acceptName(name: string): Promise<void>;
  status(): Status;
  stats(): Promise<Usage>;
  exportIdentity(passphrase: string): Promise<Bytes>;
  wake(): void;
  proceed(): void;
  endDraining(): void;
  setFreeBytes(bytes: number): void;
  /** A repeat resolves to ids. */
  sendOnce(call: CallId, ...args: Parameters<WebNode["send"]>): Promise<(SendStatus | string)[]>;
  replyOnce(call: CallId, ...args: Parameters<WebNode["reply"]>): Promise<(SendStatus | string)[]>;
  postGroupOnce(call: CallId, ...args: Parameters<WebNode["postGroup"]>): ReturnType<WebNode["postGroup"]>;
  forgetCalls(before: CallId): void;
  suspend(): void;
  close(hasSuccessor?: boolean): Promise<void>;
  send(to: string, messages: Outgoing[]): Promise<SendStatus[]>;
  ask(to: string, message: Outgoing, signal?: AbortSignal): Promise<Omit<Reply, "text">>;
  reply(id: string, message: Outgoing & { failed?: boolean }): Promise<SendStatus[]>;
  sendStatus(id: string, until: "now" | "settled" | "final", signal?: AbortSignal): Promise<SendStatus>;
  cancel(id: string): Promise<SendStatus>;
  cancelAll(to: string): Promise<{ messages: number; unconfirmed: number }>;
  retry(id: string): Promise<SendStatus>;
  retryAll(to: string, options: { unconfirmed?: boolean }): Promise<{ messages: number; unconfirmed: number }>;
  discard(id: string): Promise<{ messages: number; unconfirmed: number }>;
  discardAll(to: string): Promise<{ messages: number; unconfirmed: number }>;
  outbox(options: { to?: string; failed?: boolean; after?: string; limit?: number }): Promise<SendStatus[]>;
  receipt(id: string, signal?: AbortSignal): Promise<Bytes>;
  receive(
    options: ReceiveOptions & { consumer: number; limit: number | undefined; prefetch?: number | undefined; wait: boolean },
    signal?: AbortSignal,
  ): Promise<Received[]>;
  nack(leases: string[], options: NackOptions): Promise<string[]>;
  extend(leases: string[], leaseMs: number): Promise<string[]>;
  inspect(id: string): Promise<Listed[]>;
  settle(ids: string[], how: "ack" | "fail" | "unread" | "retry", consumer?: number): Promise<string[]>;
  closeConsumer(consumer: number): Promise<void>;
  releaseConsumer(consumer: number): Promise<void>;
  reclaim(leases: string[], options: { consumer: number; leaseMs: number | undefined }): Promise<string[]>;
  ready(signal?: AbortSignal): Promise<boolean>;
  nextRetry(options: Selection): Promise<number | undefined>;
  listQueue(options: Selection & { parked?: boolean; limit?: number; bodies?: boolean }): Promise<Listed[]>;
  sendLive(to: LiveTarget, namespace: string, body: Uint8Array): Promise<void>;
  skipLive(to: LiveTarget, namespace: string, messages: number): Promise<void>;
  reachLive(to: string, namespace: string, signal?: AbortSignal): Promise<string>;
  reachGroup(group: string, namespace: string, signal?: AbortSignal): Promise<string[]>;
  receiveLive(
    options: LiveSource & { listener: number; wait: boolean }, signal?: AbortSignal,
  ): Promise<(Omit<LiveMessage, "text"> & { stream: number; index: number })[] | PresenceChange[]>;
  closeListener(listener: number): Promise<void>;
  groups(): Promise<GroupInfo[]>;
  joinGroup(
    ticket: string,
    options: { name?: string; owner?: string; from?: "now"; sinceMs?: number; last?: number; publishOnly?: true },
    signal?: AbortSignal,
  ): Promise<GroupInfo>;
  postGroup(group: string, bodies: (string | Uint8Array)[], key?: string): Promise<{ id: string; seq?: number }[]>;
  readGroup(
    group: string, options: { from?: number; limit?: number; wait?: boolean }, signal?: AbortSignal,
  ): Promise<{ posts: Omit<Post, "text">[]; next?: number; current: boolean }>;
  readAfter(
    group: string, options: { cursor: string; limit: number; wait: boolean }, signal?: AbortSignal,
  ): Promise<Omit<Page, "posts"> & { posts: Omit<Post, "text">[] }>;
  groupEnd(group: string): Promise<number>;
  groupProgress(group: string): Promise<{ settled: boolean; removed: boolean }>;
  storedPosts(group: string, from: number): Promise<{ posts: Omit<Post, "text">[] }>;
  unsentPosts(group: string): Promise<Omit<UnsentPost, "text">[]>;
  refusedPosts(group: string): Promise<Omit<RefusedPost, "text">[]>;
  retryPosts(group: string, posts: string[]): Promise<{ id: string }[]>;
  discardPosts(group: string, posts: string[]): Promise<void>;
  leaveGroup(group: string): Promise<void>;
  writeTable(table: string, writes: { key: string; value?: string | Uint8Array | undefined }[]): Promise<void>;
  getKey(table: string, key: string): Promise<{ entry?: Omit<TableEntry, "text">; current: boolean }>;
  listKeys(
    table: string, options: { prefix: string; after: string | undefined },
  ): Promise<{ entries: Omit<TableEntry, "text">[]; next?: string; unreadable: number; current: boolean }>;
  watchKeys(
    table: string, options: { prefix: string; cursor: string | undefined }, signal?: AbortSignal,
  ): Promise<{ entries: Omit<TableEntry, "text">[]; marker?: boolean; cursor: string }>;
  fetch(ticket: string, signal?: AbortSignal): Promise<WebFetch>;
}

export interface WebFetch {
  readonly name: string;
  readonly size: number;
  readonly hash: string;
  readonly from: string;
  next(signal?: AbortSignal): Promise<Bytes | undefined>;
  free(): void;
}
