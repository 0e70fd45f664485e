import { OverlaneError } from "./errors.js";

/** @import { Body } from "./records.js" */

const BODY_MAX_BYTES = 60_000_000;
const decoder = new TextDecoder("utf-8", { ignoreBOM: true });

/** @param {Uint8Array | undefined} bytes */
export const decodeText = (bytes) => decoder.decode(bytes);

/**
 * @param {Body} body
 * @returns {string | Uint8Array | Promise<Uint8Array>}
 */
function read(body) {
  if (typeof body === "string") return body;
  if (ArrayBuffer.isView(body)) return new Uint8Array(body.buffer, body.byteOffset, body.byteLength);
  if (body instanceof ArrayBuffer) return new Uint8Array(body);
  if (!(body instanceof Blob)) {
    throw new OverlaneError("api/bad_request", "usage", "a body must be a string, bytes or a Blob; use JSON.stringify for objects");
  }
  // Checked here as well as in the node, so that a huge file is never read into memory.
  if (body.size > BODY_MAX_BYTES) {
    throw new OverlaneError("delivery/too_large", "rejected", `the body has ${body.size} bytes; the limit is ${BODY_MAX_BYTES}`);
  }
  return body.arrayBuffer().then((buffer) => new Uint8Array(buffer));
}

/**
 * The reason that fails a request whose reply is a Blob that is too large to read. The node sees to any other reply.
 * @param {Body} body
 */
export function oversizedReply(body) {
  if (!(body instanceof Blob) || body.size <= BODY_MAX_BYTES) return undefined;
  return `its handler has run, but the reply has ${body.size} bytes and the limit is ${BODY_MAX_BYTES}`;
}

/** Submits bodies in call order, although reading a Blob is asynchronous. */
export class BodyReader {
  /** @type {Promise<unknown> | undefined} Settles when every earlier call has been submitted. */
  #backlog;

  /**
   * @template T
   * @param {Body[]} bodies
   * @param {(bodies: (string | Uint8Array)[]) => Promise<T>} submit
   * @returns {Promise<T>}
   */
  async submit(bodies, submit) {
    const parts = bodies.map(read);
    if (!this.#backlog && !parts.some((part) => part instanceof Promise)) {
      return submit(/** @type {(string | Uint8Array)[]} */ (parts));
    }
    // The caller may reuse its buffer as soon as this call returns.
    const reading = Promise.all(parts.map((part) => (part instanceof Uint8Array ? part.slice() : part)));
    // The result is wrapped so that the next call waits for this submission, and not for its commit.
    const submitted = Promise.allSettled([this.#backlog, reading]).then(async () => ({ result: submit(await reading) }));
    const backlog = (this.#backlog = Promise.allSettled([submitted]).then(() => {
      if (this.#backlog === backlog) this.#backlog = undefined;
    }));
    return (await submitted).result;
  }

  /** Resolves when every call so far has been submitted. */
  async drained() {
    await this.#backlog;
  }
}
