// The chat's own history. The node keeps a message only until it is acknowledged.

/**
 * @typedef {object} Entry
 * @property {string} id The message id, or for an outgoing message its idempotency key.
 * @property {string} peer
 * @property {string} [author] Set in a room, whose group's id is the `peer`.
 * @property {string} [name] The display name that its sender has chosen.
 * @property {boolean} own
 * @property {number} timeMs
 * @property {string | File} content
 * @property {string} [messageId] Set once the outbox has accepted an outgoing message.
 * @property {string} [outcome] The final state of an outgoing message.
 */

/**
 * @template T
 * @param {IDBRequest<T>} request
 * @returns {Promise<T>}
 */
function result(request) {
  return new Promise((resolve, reject) => {
    request.onsuccess = () => resolve(request.result);
    request.onerror = () => reject(request.error);
  });
}

/** @param {string} did */
export async function openHistory(did) {
  const opening = indexedDB.open(`overlane-chat/${did}`, 1);
  opening.onupgradeneeded = () => opening.result.createObjectStore("entries", { keyPath: "id" }).createIndex("time", "timeMs");
  const database = await result(opening);
  return {
    /** @returns {Promise<Entry[]>} */
    all: () => result(database.transaction("entries").objectStore("entries").index("time").getAll()),
    /**
     * Resolves when the entry is durable. Saving a redelivered message replaces its entry.
     * @param {Entry} entry
     */
    save: (entry) => new Promise((resolve, reject) => {
      const transaction = database.transaction("entries", "readwrite", { durability: "strict" });
      transaction.objectStore("entries").put(entry);
      transaction.oncomplete = resolve;
      transaction.onabort = () => reject(transaction.error);
    }),
  };
}
