import { request } from "node:http";
import { json } from "node:stream/consumers";
import { OverlaneError } from "../errors.js";

/** @import { Fault } from "../records.js" */

/**
 * @typedef {object} Call
 * @property {Record<string, string | number | boolean | undefined>} [query]
 * @property {string | Uint8Array} [body]
 * @property {object} [json]
 * @property {string} [key]
 * @property {Record<string, string>} [headers] A message's headers.
 * @property {AbortSignal} [signal]
 */

const DAEMON_GONE = ["api/not_running", "api/broken", "api/stopping", "api/standby", "api/no_such_consumer", "node/closed"];

/** @param {unknown} error */
export const isGone = (error) => error instanceof OverlaneError && DAEMON_GONE.includes(error.code);

/** @param {number | undefined} ms */
export const duration = (ms) => (ms === undefined ? undefined : `${Math.round(ms)}ms`);

/** Calls the daemon's HTTP API, and reports every failure as an `OverlaneError`. */
export class Api {
  #name;
  #address;
  #token;
  #closed = false;
  /** @type {Set<{ destroy(): void }>} */
  #requests = new Set();

  /**
   * @param {string} name The home or the URL, for error messages.
   * @param {{ socket?: () => string, url?: string }} address
   * @param {string | undefined} token
   */
  constructor(name, address, token) {
    this.#name = name;
    this.#address = address;
    this.#token = token;
  }

  /**
   * Resolves to a successful response, whose body is unread.
   * @param {string} method
   * @param {string} path
   * @param {Call} [call]
   * @returns {Promise<AsyncIterable<Uint8Array> & { destroy(): void }>}
   */
  async stream(method, path, { query = {}, body = "", json: document, key, headers = {}, signal } = {}) {
    signal?.throwIfAborted();
    if (this.#closed) throw this.#failure(undefined);
    const url = new URL(path, this.#address.url ?? "http://overlane");
    for (const [name, value] of Object.entries(query)) if (value !== undefined) url.searchParams.set(name, String(value));
    for (const [name, value] of Object.entries(headers)) {
      if (name.includes("=")) throw new OverlaneError("delivery/bad_header", "usage", `the header name ${name} contains "="`);
      url.searchParams.append("header", `${name}=${value}`);
    }
    const content = document ? JSON.stringify(document) : body;
    const http = {
      "content-length": Buffer.byteLength(content),
      ...(document && { "content-type": "application/json" }),
      ...(this.#token && { authorization: `Bearer ${this.#token}` }),
      ...(key !== undefined && { "idempotency-key": `%"${encodeURIComponent(key)}"` }),
    };
    let socketPath;
    try {
      socketPath = this.#address.socket?.();
    } catch (error) {
      throw this.#failure(error, signal);
    }
    const outgoing = request(url, { method, socketPath, headers: http, signal });
    this.#requests.add(outgoing);
    outgoing.on("close", () => this.#requests.delete(outgoing));
    try {
      /** @type {import("node:http").IncomingMessage} */
      const response = await new Promise((resolve, reject) => outgoing.on("response", resolve).on("error", reject).end(content));
      if (response.statusCode === 200) return response;
      const { error, fault, message } = /** @type {{ error?: string, fault: Fault, message: string }} */ (await json(response));
      throw error ? new OverlaneError(error, fault, message) : new Error(`HTTP status ${response.statusCode}`);
    } catch (error) {
      throw this.#failure(error, signal);
    }
  }

  /**
   * @param {string} method
   * @param {string} path
   * @param {Call} [call]
   * @returns {Promise<any>}
   */
  async call(method, path, call) {
    const response = await this.stream(method, path, call);
    return json(response).catch((error) => Promise.reject(this.#failure(error, call?.signal)));
  }

  /**
   * @param {unknown} cause
   * @param {AbortSignal} [signal]
   * @returns {unknown}
   */
  #failure(cause, signal) {
    if (signal?.aborted) return signal.reason;
    if (cause instanceof OverlaneError) return cause;
    if (this.#closed) return new OverlaneError("node/closed", "usage", "this client is closed");
    const { code, syscall } = /** @type {NodeJS.ErrnoException} */ (cause);
    if (code === "EACCES") return new OverlaneError("api/not_ours", "usage", `the node on ${this.#name} runs as another user`);
    if (syscall === "connect" || code === "ECONNREFUSED") {
      return new OverlaneError("api/not_running", "unreachable", `no node is running on ${this.#name}; start it with \`overlane run\``);
    }
    const message = `the connection to ${this.#name} broke (${cause}); the call may or may not have taken effect`;
    return new OverlaneError("api/broken", "unreachable", message);
  }

  close() {
    this.#closed = true;
    for (const outgoing of this.#requests) outgoing.destroy();
  }
}
