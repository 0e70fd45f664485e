// Keeps part of the origin's quota in reserve, because consuming a message needs a write too.
//
// When the quota stops a node, its reserve is deleted. The node then opens in order to drain: its queues take nothing
// new until they are empty, or until the reserve fits again with room to spare.
//
// Where the browser estimates its free space well, the queues also stay below that.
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
const ESTIMATE_EVERY_MS = 2000;
/** Below this much free space, the writes that the node cannot count could use up the rest between two estimates. */
const SCARCE_BYTES = 16 << 20;
const SCARCE_ESTIMATE_EVERY_MS = 250;
const RANDOM_MAX_BYTES = 65_536;
const VERSION = 1;
const STORE = "reserve";
const SCRATCH = "overlane-scratch";
const IS_GECKO = "fileName" in new Error();

/** @type {Promise<unknown> | undefined} The release of the reserve of the node that stopped last. */
let releasing;

/** @param {string} name */
const databaseOf = (name) => `overlane-reserve/${name}`;

/**
 * All databases of a node. That of the identity comes first, because it must never outlive its replay records.
 * @param {string} name
 */
export const databasesOf = (name) => [`overlane-node/${name}`, `overlane-replay/${name}`, databaseOf(name)];

/**
 * Resolves to the origin's free space, if that is known. Chromium, which alone has `usageDetails`, counts deleted rows
 * as used, so its estimate could hold back a node with empty queues.
 */
async function estimateFreeBytes() {
  const estimate = await navigator.storage?.estimate?.().catch(() => undefined);
  if (!estimate?.quota || "usageDetails" in estimate) return undefined;
  return Math.max(0, estimate.quota - (estimate.usage ?? 0));
}

/**
 * @param {bindings.WebNode} node
 * @param {AbortSignal} stopped
 */
async function superviseEstimate(node, stopped) {
  while (!stopped.aborted) {
    const freeBytes = await estimateFreeBytes();
    if (freeBytes !== undefined) node.setFreeBytes(freeBytes);
    await sleep((freeBytes ?? Infinity) < SCARCE_BYTES ? SCARCE_ESTIMATE_EVERY_MS : ESTIMATE_EVERY_MS);
  }
}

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
 * Makes one request in a transaction of its own.
 * @template T
 * @param {IDBDatabase} database
 * @param {(store: IDBObjectStore) => IDBRequest<T>} operation
 * @returns {Promise<T>}
 */
const transact = (database, operation) => new Promise((resolve, reject) => {
  const store = database.objectStoreNames[0], transaction = database.transaction(store, "readwrite");
  const request = operation(transaction.objectStore(store));
  transaction.oncomplete = () => resolve(request.result);
  transaction.onabort = reject;
  // After `commit`, Gecko hides all failed requests but the last.
  if (!IS_GECKO) transaction.commit();
});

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
      const database = opening.result, attempt = () => transact(database, operation);
      // In Gecko even a deletion needs room, except in a connection's next transaction after it has exceeded the quota.
      const done = IS_GECKO ? attempt().catch(attempt).finally(() => database.close()) : attempt();
      if (!IS_GECKO) database.close();
      done.then((result) => resolve({ result, isNew }), reject);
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
 * Empties a database's write-ahead log, for which Gecko has no room in a full quota. It ignores the quota for that in
 * the transaction after one that has exceeded it. Neither transaction changes a row.
 * @param {string} database
 */
async function checkpoint(database) {
  const opening = indexedDB.open(database);
  opening.onupgradeneeded = () => opening.transaction?.abort();
  await new Promise((onsuccess, onerror) => Object.assign(opening, { onsuccess, onerror }));
  await transact(opening.result, (store) => {
    const request = store.put(new Blob([new Uint8Array(RESERVE_BYTES + HEADROOM_BYTES)]), SCRATCH);
    request.onsuccess = () => store.transaction.abort();
    return request;
  }).catch(() => transact(opening.result, (store) => store.delete(SCRATCH))).finally(() => opening.result.close());
}

/**
 * Frees the space that a stopped node's databases no longer need.
 * @param {string} name
 */
async function reclaim(name) {
  if (!IS_GECKO) return compact();
  for (const database of databasesOf(name)) await checkpoint(database).catch(() => {});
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
    if (idleChecks === 0 && !IS_GECKO) await compact();
    if (idleChecks > 0 && idleChecks % IDLE_CHECKS === 0 && (await fill(name, HEADROOM_BYTES))) return node.endDraining();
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
  const stopped = new AbortController(), freeBytes = await estimateFreeBytes();
  const onEvent = (/** @type {NodeEvent} */ event) => {
    if (event.type === "closed") stopped.abort();
    if (event.type !== "closed" || event.error?.code !== "store/full") return options.onEvent?.(event);
    // A page may reload as soon as it learns of the stop, which would cancel the release.
    releasing = release(name).then(() => options.onEvent?.(event));
  };
  const open = (/** @type {boolean} */ draining) => (
    call(() => bindings.openNode({ ...options, onEvent, draining, freeBytes }))
  );
  await releasing;
  const found = await access(name, (store) => store.count());
  let draining = found?.result === 0 && !found.isNew && !(await fill(name, HEADROOM_BYTES));
  if (draining) await reclaim(name);
  const node = await open(draining).catch(async (error) => {
    if (draining || !hasCode(error, "store/full")) throw error;
    await release(name);
    await reclaim(name);
    return open((draining = true));
  });
  started?.(node);
  if (freeBytes !== undefined) void superviseEstimate(node, stopped.signal);
  if (found?.isNew && !draining) void fillAnyway(name);
  if (!draining) return node;
  const messages = await countMessages(node), supervised = superviseDraining(node, name, messages);
  if (messages) console.warn("overlane: this site's storage is nearly full, so the node takes no new messages until its queues have drained");
  else await supervised;
  return node;
}
