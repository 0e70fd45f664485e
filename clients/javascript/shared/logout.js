// Deletes a node that pages still use.
import { OverlaneError } from "../errors.js";
import { databasesOf } from "../reserve.js";
import { storeLock, tabsChannel } from "./protocol.js";

/** @param {string} database */
const deleteDatabase = (database) => new Promise((resolve, reject) => {
  const request = indexedDB.deleteDatabase(database);
  request.onsuccess = resolve;
  request.onerror = () => {
    reject(new OverlaneError("store/io", "store_failed_closed", `cannot delete ${database}: ${request.error}`));
  };
});

/**
 * A tab that misses the announcement, as a frozen one does, stops when it finds the identity gone.
 * @param {string} name
 * @returns {Promise<void>}
 */
export function stopAndDelete(name) {
  const channel = tabsChannel(name);
  channel.postMessage({ type: "deleted" });
  channel.close();
  return new Promise((resolve, reject) => {
    const deleteAll = async () => {
      for (const database of databasesOf(name)) await deleteDatabase(database);
    };
    // Another page that logs out at the same time steals the lock in turn, which does not stop this deletion.
    navigator.locks.request(storeLock(name), { steal: true }, () => deleteAll().then(resolve, reject))
      .catch((error) => error.name === "AbortError" || reject(error));
  });
}
