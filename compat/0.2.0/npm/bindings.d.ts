// The interface of bindings.js, which wasm-bindgen generates from the overlane-web crate.
import type {
  GroupInfo, MessageInfo, NodeEvent, NodeOptions, Post, Selection, SendOptions, SendStatus, Status, TicketInfo, Usage,
} from "./records.js";

type Bytes = Uint8Array<ArrayBuffer>;
type Outgoing = Omit<SendOptions, "receipt"> & { body: string | Uint8Array; alone?: boolean | undefined };
export type Received = MessageInfo & { body: Bytes };

export default function init(options: { module_or_path: BufferSource | Response }): Promise<unknown>;
export function openNode(
  options: NodeOptions & { name: string; lockWaitMs?: number; onEvent?: (event: NodeEvent) => void },
): Promise<WebNode>;
export function deleteNode(name: string): Promise<void>;
export function describeTicket(text: string): TicketInfo;

export interface WebNode {
  readonly did: string;
  readonly didKey: string;
  readonly network: number;
  readonly created: boolean;
  join(ticket: string, signal?: AbortSignal): Promise<{ did: string; url: string }>;
  leave(url: string): Promise<boolean>;
  connect(peer: string, signal?: AbortSignal): Promise<void>;
  status(): Status;
  stats(): Promise<Usage>;
  wake(): void;
  close(): Promise<void>;
  send(to: string, messages: Outgoing[]): Promise<SendStatus[]>;
  sendStatus(id: string, until: "now" | "settled" | "final", signal?: AbortSignal): Promise<SendStatus>;
  cancel(id: string): Promise<SendStatus>;
  outbox(options: { to?: string; failed?: boolean; after?: string; limit?: number }): Promise<SendStatus[]>;
  receipt(id: string, signal?: AbortSignal): Promise<Bytes>;
  receive(options: Selection & { consumer: number; limit?: number }, signal?: AbortSignal): Promise<Received[]>;
  settle(ids: string[], how: "ack" | "fail" | "unread" | "retry", consumer?: number): Promise<string[]>;
  closeConsumer(consumer: number): Promise<void>;
  listQueue(options: Selection & { parked?: boolean; limit?: number }): Promise<MessageInfo[]>;
  groups(): Promise<GroupInfo[]>;
  joinGroup(ticket: string, name?: string, signal?: AbortSignal): Promise<GroupInfo>;
  postGroup(group: string, bodies: (string | Uint8Array)[]): Promise<{ id: string; seq?: number }[]>;
  readGroup(
    group: string, options: { from?: number; limit?: number; wait?: boolean }, signal?: AbortSignal,
  ): Promise<{ posts: Omit<Post, "text">[]; next?: number }>;
  leaveGroup(group: string): Promise<void>;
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
