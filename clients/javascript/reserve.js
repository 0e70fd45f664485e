// Keeps part of the origin's quota in reserve, because consuming a message needs a write too.
//
// When the quota stops a node, its reserve is deleted. The node then opens in order to drain: its queues take nothing
// new until they are empty, or until the reserve fits again with room to spare.
import * as bindings from "./bindings.js";
import { call, hasCode } from "./errors.js";
import { sleep } from "./worker.js";

/** @import { NodeEvent } from "./records.js" */

const RESERVE_BYTES = 1 << 20;
/** The further room that ends draining early. Less would be full again after one round of the node. */
const HEADROOM_BYTES = 4 << 20;
/** In a quota that has no room for the reserve, a smaller one is better than none. */
const RESERVE_MIN_BYTES = 64 << 10;
const RECHECK_MS = 500;
/** How many checks without progress pass between two attempts to make the reserve. */
const IDLE_CHECKS = 10;
const RANDOM_MAX_BYTES = 65_536;
const VERSION = 1;
const STORE = "reserve";
const SCRATCH = "overlane-scratch";

/** @param {string} name */
const databaseOf = (name) => `overlane-reserve/${name}`;

/**
 * Browsers compress what they store.
 * @param {number} length
 */
function randomBytes(length) {
  const bytes = new Uint8Array(length);
  for (let at = 0; at < length; at += RANDOM_MAX_BYTES) crypto.getRandomValues(bytes.subarray(at, at + RANDOM_MAX_BYTES));
  return bytes;
}

/**
 * Makes one request to a node's reserve.
 * @template T
 * @param {string} name
 * @param {(store: IDBObjectStore) => IDBRequest<T>} operation
 * @returns {Promise<{ result: T, isNew: boolean } | undefined>} Undefined if it has failed.
 */
function access(name, operation) {
  return new Promise((resolve, reject) => {
    const opening = indexedDB.open(databaseOf(name), VERSION);
    let isNew = false;
    opening.onerror = reject;
    opening.onupgradeneeded = () => {
      isNew = true;
      opening.result.createObjectStore(STORE);
    };
    opening.onsuccess = () => {
      try {
        const transaction = opening.result.transaction(STORE, "readwrite"), request = operation(transaction.objectStore(STORE));
        transaction.oncomplete = () => resolve({ result: request.result, isNew });
        transaction.onabort = reject;
        transaction.commit();
      } catch (error) {
        reject(error);
      }
      opening.result.close();
    };
  }).catch(() => undefined);
}

/**
 * Resolves to whether the reserve has fitted.
 * @param {string} name
 * @param {number} headroomBytes
 */
async function fill(name, headroomBytes, bytes = RESERVE_BYTES) {
  const filled = await access(name, (store) => {
    store.put(randomBytes(headroomBytes), "headroom");
    return store.put(randomBytes(bytes), "filler");
  });
  if (filled) await access(name, (store) => store.delete("headroom"));
  return filled !== undefined;
}

/** @param {string} name */
const release = (name) => access(name, (store) => store.clear());

/** @param {string} name */
async function fillAnyway(name) {
  for (let bytes = RESERVE_BYTES; bytes >= RESERVE_MIN_BYTES; bytes /= 4) if (await fill(name, 0, bytes)) return;
}

/** @param {string} database */
const deleteDatabase = (database) => new Promise((resolve) => {
  Object.assign(indexedDB.deleteDatabase(database), { onsuccess: resolve, onerror: resolve, onblocked: resolve });
});

/** @param {string} name */
export const deleteReserve = (name) => deleteDatabase(databaseOf(name));

/** Chromium counts a deleted row twice until it compacts the origin's files, which deleting any database makes it do. */
async function compact() {
  const opening = indexedDB.open(SCRATCH);
  opening.onupgradeneeded = () => opening.result.createObjectStore(STORE);
  await new Promise((resolve) => Object.assign(opening, { onsuccess: () => resolve(opening.result.close()), onerror: resolve }));
  await deleteDatabase(SCRATCH);
}

/**
 * Resolves to the number of messages in both queues, or to undefined if the node has stopped.
 * @param {bindings.WebNode} node
 */
const countMessages = (node) => node.stats().then(({ outbox, queue }) => outbox.messages + queue.messages, () => undefined);

/**
 * Ends the draining when the queues are empty or the site has room again.
 * @param {bindings.WebNode} node
 * @param {string} name
 * @param {number | undefined} messages
 */
async function superviseDraining(node, name, messages) {
  for (let idleChecks = 0; messages;) {
    await sleep(RECHECK_MS);
    const before = messages;
    messages = await countMessages(node);
    idleChecks = messages === before ? idleChecks + 1 : 0;
    if (idleChecks === 0) await compact();
    else if (idleChecks % IDLE_CHECKS === 0 && (await fill(name, HEADROOM_BYTES))) return node.endDraining();
  }
  if (messages === undefined) return;
  await fillAnyway(name);
  node.endDraining();
}

/**
 * Opens a node, and looks after its reserve.
 * @param {Parameters<typeof bindings.openNode>[0]} options
 * @param {(node: bindings.WebNode) => void} [started] Gets the node before its first turn.
 * @returns {Promise<bindings.WebNode>}
 */
export async function openWithReserve(options, started) {
  const { name } = options;
  await call(() => bindings.checkOptions(options));
  const onEvent = (/** @type {NodeEvent} */ event) => {
    if (event.type === "closed" && event.error?.code === "store/full") void release(name);
    options.onEvent?.(event);
  };
  const open = (/** @type {boolean} */ draining) => call(() => bindings.openNode({ ...options, onEvent, draining }));
  const found = await access(name, (store) => store.count());
  let draining = found?.result === 0 && !found.isNew && !(await fill(name, HEADROOM_BYTES));
  if (draining) await compact();
  const node = await open(draining).catch(async (error) => {
    if (draining || !hasCode(error, "store/full")) throw error;
    await release(name);
    await compact();
    return open((draining = true));
  });
  started?.(node);
  if (found?.isNew && !draining) void fillAnyway(name);
  if (!draining) return node;
  const messages = await countMessages(node), supervised = superviseDraining(node, name, messages);
  if (messages) console.warn("overlane: this site's storage is nearly full, so the node takes no new messages until its queues have drained");
  else await supervised;
  return node;
}
