// Copies all IndexedDB databases of this origin to JSON and back, without knowing what they hold.

/**
 * @typedef {string | number | { Uint8Array: string } | { ArrayBuffer: string } | { Array: Encoded[] }} Encoded
 * @typedef {{ name: string, version: number, stores: Record<string, [Encoded, Encoded][]> }} Database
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

/** @param {Uint8Array} bytes */
const toHex = (bytes) => Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");

/** @param {string} hex */
const fromHex = (hex) => Uint8Array.from(hex.match(/../g) ?? [], (digits) => parseInt(digits, 16));

/**
 * @param {unknown} value
 * @returns {Encoded}
 */
function encode(value) {
  if (typeof value === "string" || typeof value === "number") return value;
  if (value instanceof Uint8Array) return { Uint8Array: toHex(value) };
  if (value instanceof ArrayBuffer) return { ArrayBuffer: toHex(new Uint8Array(value)) };
  if (Array.isArray(value)) return { Array: value.map(encode) };
  throw new Error(`cannot encode ${value}`);
}

/**
 * @param {Encoded} value
 * @returns {IDBValidKey}
 */
function decode(value) {
  if (typeof value !== "object") return value;
  if ("Uint8Array" in value) return fromHex(value.Uint8Array);
  return "ArrayBuffer" in value ? fromHex(value.ArrayBuffer).buffer : value.Array.map(decode);
}

export async function exportAll() {
  /** @type {Database[]} */
  const databases = [];
  for (const { name = "" } of await indexedDB.databases()) {
    // The reserve only occupies space, and its filler does not compress.
    if (name.startsWith("overlane-reserve/")) continue;
    const database = await result(indexedDB.open(name));
    /** @type {Database["stores"]} */
    const stores = {};
    for (const storeName of database.objectStoreNames) {
      const store = database.transaction(storeName).objectStore(storeName);
      if (store.keyPath || store.autoIncrement || store.indexNames.length > 0) throw new Error(`cannot export the schema of ${storeName}`);
      const [keys, values] = await Promise.all([result(store.getAllKeys()), result(store.getAll())]);
      stores[storeName] = keys.map((key, n) => [encode(key), encode(values[n])]);
    }
    databases.push({ name, version: database.version, stores });
    database.close();
  }
  return databases;
}

/** @param {Database[]} databases */
export async function importAll(databases) {
  for (const { name, version, stores } of databases) {
    const request = indexedDB.open(name, version);
    request.onupgradeneeded = () => {
      for (const [storeName, rows] of Object.entries(stores)) {
        const store = request.result.createObjectStore(storeName);
        for (const [key, value] of rows) store.add(decode(value), decode(key));
      }
    };
    (await result(request)).close();
  }
}
