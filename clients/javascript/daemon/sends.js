import { OverlaneError } from "../errors.js";
import { isGone } from "./api.js";

/** @import { Api, Call } from "./api.js" */
/** @typedef {{ call: Call, resolve(report: any): void, reject(error: unknown): void }} Send */

const SINGLE = "/v1/messages";
const MERGED_MAX = 256;
/** A larger body gains little from a batch, which carries it in hexadecimal. */
const MERGED_BODY_MAX_BYTES = 32_768;

/** @param {Call} call */
function fitsBatch({ query: { file_name, alone, namespace = "" } = {}, body = "", key = "", headers = {} }) {
  if (file_name !== undefined || alone || body.length > MERGED_BODY_MAX_BYTES) return false;
  // A URL and JSON represent other types differently.
  return [key, namespace, ...Object.values(headers)].every((text) => typeof text === "string");
}

/** @param {Send} send */
const entry = ({ call: { query, body = "", key, headers } }) => ({ hex: Buffer.from(body).toString("hex"), key, namespace: query?.namespace, headers });

/** @param {unknown} error */
const queuedNothing = (error) => error instanceof OverlaneError && ["usage", "refused_by_bound", "rejected"].includes(error.fault) && !isGone(error);

/**
 * Posts sends one call at a time, since separate connections could overtake each other.
 * Consecutive sends to one destination that wait for their turn form one batch. No timer holds a send back.
 */
export class Sends {
  #api;
  /** @type {Send[] | undefined} The last call in the queue, if it is a batch that has not started. */
  #open;
  /** @type {Promise<unknown>} Resolves when every send so far has settled. */
  settled = Promise.resolve();

  /** @param {Api} api */
  constructor(api) {
    this.#api = api;
  }

  /**
   * @param {string} path
   * @param {Call} call
   * @returns {Promise<any>}
   */
  post(path, call) {
    return new Promise((resolve, reject) => {
      const send = { call, resolve, reject }, fits = path === SINGLE && fitsBatch(call), shared = this.#open?.[0].call.query;
      if (fits && this.#open && this.#open.length < MERGED_MAX && shared?.to === call.query?.to && shared?.ttl === call.query?.ttl) {
        this.#open.push(send);
        return;
      }
      const batch = [send];
      this.#open = fits ? batch : undefined;
      this.settled = this.settled.then(() => {
        if (this.#open === batch) this.#open = undefined;
        return this.#post(path, batch);
      });
    });
  }

  /**
   * @param {string} path
   * @param {Send[]} batch
   * @returns {Promise<void>}
   */
  async #post(path, batch) {
    if (batch.length === 1) return this.#api.call("POST", path, batch[0].call).then(batch[0].resolve, batch[0].reject);
    const { to, ttl } = batch[0].call.query ?? {};
    try {
      const { statuses } = await this.#api.call("POST", `${SINGLE}/batch`, { query: { to, ttl, statuses: true }, json: { messages: batch.map(entry) } });
      batch.forEach((send, index) => send.resolve(statuses[index]));
    } catch (error) {
      if (!queuedNothing(error)) return batch.forEach((send) => send.reject(error));
      // Halving finds the sends that are at fault, and keeps the order of the others.
      await this.#post(path, batch.slice(0, batch.length >> 1));
      await this.#post(path, batch.slice(batch.length >> 1));
    }
  }
}
