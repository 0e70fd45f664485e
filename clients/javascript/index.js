import init, * as bindings from "./bindings.js";
import { call, OverlaneError } from "./errors.js";
import { Events } from "./events.js";
import { OverlaneNode } from "./node.js";
import { refuseUnknown } from "./options.js";
import { deleteReserve, openWithReserve } from "./reserve.js";
import { losesLocks, openResumable } from "./resume.js";
import { openShared } from "./shared/client.js";
import { stopAndDelete } from "./shared/logout.js";

export { Download } from "./download.js";
export { Group } from "./group.js";
export { Table } from "./table.js";
export { ErrorReply, Retry } from "./worker.js";
export { OverlaneError, OverlaneNode };

/**
 * @typedef {import("./records.js").Abortable} Abortable
 * @typedef {import("./records.js").Body} Body
 * @typedef {import("./records.js").ConsumeOptions} ConsumeOptions
 * @typedef {import("./records.js").Consumer} Consumer
 * @typedef {import("./records.js").Fault} Fault
 * @typedef {import("./records.js").GroupInfo} GroupInfo
 * @typedef {import("./records.js").Handler} Handler
 * @typedef {import("./records.js").GroupLive} GroupLive
 * @typedef {import("./records.js").JoinGroupOptions} JoinGroupOptions
 * @typedef {import("./records.js").Lookup} Lookup
 * @typedef {import("./records.js").TableEntry} TableEntry
 * @typedef {import("./records.js").TableEvent} TableEvent
 * @typedef {import("./records.js").TableListing} TableListing
 * @typedef {import("./records.js").Leftovers} Leftovers
 * @typedef {import("./records.js").ListenOptions} ListenOptions
 * @typedef {import("./records.js").Live} Live
 * @typedef {import("./records.js").LiveListener} LiveListener
 * @typedef {import("./records.js").LiveMessage} LiveMessage
 * @typedef {import("./records.js").Message} Message
 * @typedef {import("./records.js").MessageInfo} MessageInfo
 * @typedef {import("./records.js").NackOptions} NackOptions
 * @typedef {import("./records.js").NodeEvent} NodeEvent
 * @typedef {import("./records.js").OpenOptions} OpenOptions
 * @typedef {import("./records.js").Page} Page
 * @typedef {import("./records.js").Post} Post
 * @typedef {import("./records.js").Presence} Presence
 * @typedef {import("./records.js").PresenceChange} PresenceChange
 * @typedef {import("./records.js").ReadAfterOptions} ReadAfterOptions
 * @typedef {import("./records.js").ReadOptions} ReadOptions
 * @typedef {import("./records.js").ReceiveOptions} ReceiveOptions
 * @typedef {import("./records.js").PublishedName} PublishedName
 * @typedef {import("./records.js").RefusedPost} RefusedPost
 * @typedef {import("./records.js").Reply} Reply
 * @typedef {import("./records.js").RequestOptions} RequestOptions
 * @typedef {import("./records.js").Selection} Selection
 * @typedef {import("./records.js").SendOptions} SendOptions
 * @typedef {import("./records.js").SendState} SendState
 * @typedef {import("./records.js").SendStatus} SendStatus
 * @typedef {import("./records.js").Status} Status
 * @typedef {import("./records.js").TicketInfo} TicketInfo
 * @typedef {import("./records.js").UnsentPost} UnsentPost
 * @typedef {import("./records.js").Usage} Usage
 */

/** More than an identity with the roster of the largest overlay. */
const EXPORT_MAX_BYTES = 16 << 20;

const NODE_OPTIONS = ["network", "webSocket", "iceServers", "relayOnly", "outboxBytes", "queueBytes", "retryMs"];

/** @type {Promise<void> | undefined} */
let loading;

/**
 * Downloads and compiles the wasm module, once. The other functions call this, so it is needed only to start
 * the download early, or to name another location.
 * @param {string | URL} [url]
 * @returns {Promise<void>}
 */
export function load(url = new URL("./bindings_bg.wasm", import.meta.url)) {
  loading ??= (async () => {
    try {
      const response = await fetch(url);
      if (!response.ok) throw new Error(`HTTP status ${response.status}`);
      await init({ module_or_path: response });
    } catch (cause) {
      loading = undefined;
      throw new Error(`cannot load ${url} (${cause}); serve overlane/overlane.wasm there, or pass its URL to load()`, { cause });
    }
  })();
  return loading;
}

/**
 * Opens the node that this origin stores under `name`, and creates its identity on first use.
 * @param {string} [name]
 * @param {OpenOptions} [options]
 * @returns {Promise<OverlaneNode>}
 */
export function open(name = "default", options = {}) {
  const { signal } = options;
  return new Promise((resolve, reject) => {
    signal?.throwIfAborted();
    const abort = () => reject(signal?.reason);
    signal?.addEventListener("abort", abort);
    openNode(name, options)
      // Nobody gets a node that opens after the abort, so it must release its lock.
      .then((node) => (signal?.aborted ? node.close() : resolve(node)))
      .catch(reject)
      .finally(() => signal?.removeEventListener("abort", abort));
  });
}

/**
 * @param {string} name
 * @param {OpenOptions} options
 */
async function openNode(name, { signal, wait, shared, ...options }) {
  refuseUnknown("open", options, NODE_OPTIONS);
  // Firefox asks the user, who may never answer. A worker lacks the call, and an insecure page the whole object.
  navigator.storage?.persist?.().catch(() => {});
  await load();
  const events = new Events();
  if (shared) return new OverlaneNode(await openShared(name, { ...options, signal, wait }, events), events);
  /** @type {import("./resume.js").Open} */
  const openWhenUnlocked = async (onEvent, resumes, waiting = signal) => {
    if (!resumes) signal?.throwIfAborted();
    for (;;) {
      try {
        return await openWithReserve({ ...options, name, onEvent, resumes });
      } catch (error) {
        // Each attempt itself waits for the lock for a while.
        if (isLocked(error) && wait && !waiting?.aborted) continue;
        if (isLocked(error)) error.message = `${alreadyOpen(name)}: close it, or open with { wait: true }, or everywhere with { shared: true }`;
        throw error;
      }
    }
  };
  const opening = losesLocks() ? openResumable(openWhenUnlocked, events) : openWhenUnlocked((event) => events.publish(event));
  return new OverlaneNode(await opening, events);
}

/**
 * @param {unknown} error
 * @returns {error is OverlaneError}
 */
const isLocked = (error) => error instanceof OverlaneError && error.code === "store/locked";

/** @param {string} name */
const alreadyOpen = (name) => `the node "${name}" is already open, here or in another tab`;

/**
 * Stores the result of `exportIdentity` as the node `name`, which `open` then starts. The copy that it came from must not run again.
 * Rejects with `key/exists` if that node has another identity. One with the same identity keeps its messages.
 * @param {string} name
 * @param {ArrayBuffer | Uint8Array | Blob} file
 * @param {string} passphrase
 * @returns {Promise<{ did: string, network: number }>}
 */
export async function importIdentity(name, file, passphrase) {
  if ((file instanceof Blob ? file.size : file?.byteLength) > EXPORT_MAX_BYTES) {
    throw new OverlaneError("key/bad_export", "usage", "the file is too large to be the result of exportIdentity");
  }
  const buffer = file instanceof Blob ? await file.arrayBuffer() : file;
  const bytes = buffer instanceof ArrayBuffer ? new Uint8Array(buffer) : buffer;
  await load();
  return call(() => bindings.importIdentity(name, bytes, passphrase)).catch((error) => {
    if (isLocked(error)) error.message = `${alreadyOpen(name)}: close it before the import`;
    throw error;
  });
}

/**
 * Deletes a node's identity and all of its data. It rejects with `store/locked` while the node is open, unless `force`
 * is set. That stops the node in every tab, with `store/poisoned`.
 * @param {string} name
 * @param {{ force?: boolean | undefined }} [options]
 * @returns {Promise<void>}
 */
export async function deleteNode(name, options) {
  refuseUnknown("deleteNode", options, ["force"]);
  await load();
  if (options?.force && navigator.locks) {
    await call(() => bindings.checkOptions({ name }));
    return stopAndDelete(name);
  }
  await call(() => bindings.deleteNode(name));
  await deleteReserve(name);
}

/**
 * Returns the kind of a ticket, and the network, node and URLs that it names.
 * @param {string} ticket
 * @returns {Promise<TicketInfo>}
 */
export async function describeTicket(ticket) {
  await load();
  return call(() => bindings.describeTicket(ticket));
}
