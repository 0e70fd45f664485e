// Tables, which are the same in a tab and in Node.js.
import { decodeText } from "./bodies.js";
import { OverlaneError } from "./errors.js";
import { refuseUnknown } from "./options.js";

/** @import { Abortable, Body, Lookup, TableEntry, TableEvent, TableListing } from "./records.js" */

/**
 * @typedef {Omit<TableEntry, "text">} StoredEntry
 * @typedef {object} TableSource One table on a node.
 * @property {(keys: string[], values?: Body[]) => Promise<unknown>} write Without values, it deletes the keys.
 * @property {(key: string) => Promise<{ entry?: StoredEntry | undefined, current: boolean }>} get
 * @property {(prefix: string, after: string | undefined) => Promise<{ entries: StoredEntry[], next?: string | undefined, unreadable: number, current: boolean }>} list
 * @property {(prefix: string, cursor: string | undefined, signal: AbortSignal | undefined) => Promise<{ entries: StoredEntry[], marker?: boolean | undefined, cursor: string }>} changes
 */

/** @type {(entry: StoredEntry) => TableEntry} */
const withText = (entry) => ({ ...entry, text: () => decodeText(entry.value) });

/**
 * Checks that a group is a table. One that has no member list yet may be.
 * @param {{ name: string, kind: string, members: string[] }} info
 */
export function requireTable({ name, kind, members }) {
  if (kind !== "table" && members.length > 0) throw new OverlaneError("table/not_a_table", "usage", `the group "${name}" is not a table`);
}

/**
 * The newest value of each key. Every member has a whole copy, so reads and writes work offline.
 * @template {{ id: string, name: string }} Group
 */
export class Table {
  #source;

  /**
   * @param {TableSource} source
   * @param {Group} group
   */
  constructor(source, group) {
    this.#source = source;
    /** @readonly The table as a group, which has its members and leaves it. */
    this.group = group;
    /** @readonly The same on every node. */
    this.id = group.id;
    /** @readonly Its name on this node. */
    this.name = group.name;
  }

  /**
   * Sets a key of up to 512 bytes to a value of up to 56 KiB, and resolves when that is durable here. The node sends it
   * when a host is reachable. Writes keep their order without being awaited.
   * @param {string} key
   * @param {Body} value
   */
  async put(key, value) {
    await this.#source.write([key], [value]);
  }

  /**
   * Like `put`, for up to 1,024 keys in a shared commit.
   * @param {Iterable<readonly [string, Body]>} entries A `Map`, or the result of `Object.entries`.
   */
  async putBatch(entries) {
    const pairs = [...entries];
    await this.#source.write(pairs.map(([key]) => key), pairs.map(([, value]) => value));
  }

  /**
   * Deletes a key, whether or not this node has a value for it.
   * @param {string} key
   */
  async delete(key) {
    await this.#source.write([key]);
  }

  /**
   * Reads one key. Like every read, the first after a start or an outage waits up to 5 seconds for a sync.
   * @param {string} key
   * @returns {Promise<Lookup>}
   */
  async get(key) {
    const { entry, current } = await this.#source.get(key);
    return { entry: entry && withText(entry), current };
  }

  /**
   * Reads all keys that start with `prefix`, in the order of their bytes.
   * @param {string} [prefix]
   * @returns {Promise<TableListing>}
   */
  async list(prefix = "") {
    /** @type {TableListing} */
    const all = { entries: [], unreadable: 0, current: true };
    /** @type {string | undefined} */
    let after;
    do {
      const page = await this.#source.list(prefix, after);
      all.entries.push(...page.entries.map(withText));
      all.unreadable = page.unreadable;
      all.current &&= page.current;
      after = page.next;
    } while (after !== undefined);
    return all;
  }

  /**
   * Yields the values of the keys that start with `prefix`, a marker, and then their changes. A slow loop gets only the
   * newest value of each key. After a restart of the node, it gets every value and deletion again.
   * @param {string} [prefix]
   * @param {Abortable} [options]
   * @returns {AsyncGenerator<TableEvent, void, undefined>}
   */
  async* watch(prefix = "", { signal, ...unknown } = {}) {
    refuseUnknown("watch", unknown);
    /** @type {string | undefined} */
    let cursor;
    for (;;) {
      const page = await this.#source.changes(prefix, cursor, signal);
      for (const entry of page.entries) yield { type: entry.value ? "put" : "delete", ...withText(entry) };
      if (page.marker !== undefined) yield { type: "marker", current: page.marker };
      cursor = page.cursor;
    }
  }
}
