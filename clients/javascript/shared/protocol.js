// What the tabs that share a node say to each other. spec/browser-store.md describes the design.
import { convert, OverlaneError } from "../errors.js";

/** @import { NodeOptions } from "../records.js" */

/** Tabs can run different releases of an application. They share a node only if this is equal. */
export const VERSION = 3;

export const TICK_MS = 1000;

/** A tab that is silent for more ticks than this loses the node, or its leases. */
export const SILENT_TICKS_MAX = 5;

/** A live message that takes longer than this to reach the leader is dropped. */
export const LIVE_WAIT_MS = 1000;

/**
 * @typedef {{ consumer: number, lease: string, leaseMs?: number | undefined }} Claim A lease that a tab holds.
 * @typedef {{ type: "hello", version: number, leader: string, tab: string, session: string, claims: Claim[],
 *   settings: NodeOptions }} Hello
 * @typedef {{ type: "find" | "busy" | "deleted" } | { type: "leader", version: number, leader: string }
 *   | Hello} Announcement
 * @typedef {{ type: string } & Record<string, any>} Note A message of a session.
 */

/** The channel of the announcements. @param {string} name */
export const tabsChannel = (name) => new BroadcastChannel(`overlane-tabs/${name}`);

/** The lock that every owner of a node's store holds, whether it shares the node or not. @param {string} name */
export const storeLock = (name) => `overlane-replay/${name}`;

/**
 * The lock that a tab holds while it takes part.
 * @param {string} name
 * @param {string} tab
 */
export const tabLock = (name, tab) => `overlane-tab/${tab}/${name}`;

/**
 * Resolves to the tabs that take part, and to the browser's ids for their pages and for the owner of the store.
 * @param {string} name
 */
export async function census(name) {
  const { held = [] } = await navigator.locks.query();
  /** @type {Map<string, string | undefined>} */
  const pages = new Map();
  for (const lock of held) {
    const tab = lock.name?.split("/")[1] ?? "";
    if (lock.name === tabLock(name, tab)) pages.set(tab, lock.clientId);
  }
  return { pages, owner: held.find((lock) => lock.name === storeLock(name))?.clientId };
}

/** Cloning an error would drop its code. @param {any} error */
export const encodeError = (error) => error && { code: error.code, fault: error.fault, message: String(error.message ?? error) };

/** @param {any} encoded */
export const decodeError = ({ code, fault, message }) => (code && fault ? new OverlaneError(code, fault, message) : new Error(message));

/**
 * Copies an event or a status with other errors.
 * @param {any} record
 * @param {(error: any) => unknown} change
 * @returns {any}
 */
export const mapErrors = (record, change) => ({
  ...record,
  ...(record.error && { error: change(convert(record.error)) }),
  ...(record.peers && { peers: record.peers.map((/** @type {unknown} */ peer) => mapErrors(peer, change)) }),
});

/** One end of a session between a tab and the leader. The notes of one task travel together. */
export class Port {
  #channel;
  /** @type {Note[]} */
  #outgoing = [];
  #closed = false;

  /**
   * @param {string} session
   * @param {(note: Note) => void} onNote
   */
  constructor(session, onNote) {
    this.#channel = new BroadcastChannel(`overlane-session/${session}`);
    this.#channel.onmessage = ({ data }) => {
      for (const note of data) if (!this.#closed) onNote(note);
    };
  }

  /** @param {Note} note */
  send(note) {
    if (!this.#closed && this.#outgoing.push(note) === 1) queueMicrotask(() => this.#flush());
  }

  #flush() {
    if (this.#outgoing.length > 0) this.#channel.postMessage(this.#outgoing.splice(0));
  }

  close() {
    this.#flush();
    this.#closed = true;
    this.#channel.close();
  }
}
