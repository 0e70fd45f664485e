// The plain objects that only a daemon's client takes and returns.
import type { Message as TabMessage, MessageInfo as TabMessageInfo, SendOptions, Body } from "../records.js";

export interface OpenOptions {
  /** Whether to start a daemon if the home has none, which is the default. */
  start?: boolean | undefined;
  /** `HOST:PORT` of a started daemon. A new home gets a free loopback port by default. */
  listen?: string | undefined;
  /** Makes a new home the owner of a private overlay. */
  private?: boolean | undefined;
  /** Configuration keys of a started daemon, as for `overlane run --set`. */
  settings?: Record<string, string> | undefined;
  /** The `overlane` program, if it is not on the path. */
  program?: string | undefined;
  /** The daemon's `api.listen` as `http://HOST:PORT`, in place of a home. It needs `token`. */
  url?: string | undefined;
  /** The daemon's or an application's API token. */
  token?: string | undefined;
}

export interface InviteOptions {
  /** In a private overlay, the ticket's one user becomes a contact of this name. It excludes `uses`. */
  name?: string | undefined;
  /** In a private overlay, the tags that its users get. */
  tags?: string[] | undefined;
  /** Where others reach this node, if that differs from its listen address. */
  urls?: string[] | undefined;
  /** In a private overlay, how many accounts the ticket admits. */
  uses?: number | undefined;
  /** In a private overlay, how long the ticket is valid. */
  expiresMs?: number | undefined;
}

export interface Contact {
  did: string;
  name?: string;
  blocked: boolean;
  /** Absent if it has none. */
  tags?: string[];
}

/** All messages of a batch must have the same `ttlMs`. */
export interface BatchMessage extends Omit<SendOptions, "fileName" | "receipt"> {
  body: Body;
}

export interface MessageInfo extends Omit<TabMessageInfo, "mail"> {
  /** The sender's name, if it is a contact. */
  fromName?: string;
}

export interface Message extends MessageInfo, Omit<TabMessage, "mail"> {}
