// The connection of an object session, whose frames are a length and a CBOR array.
import { fromCbor, toCbor } from "./values.js";

export const PROTOCOL = "overlane-objects/1";
export const NO_BODY = new Uint8Array();
const LENGTH_BYTES = 4;

export class Channel {
  #socket;
  /** @type {Uint8Array[]} */
  #output = [];

  /**
   * @param {any} connection A socket. The package's declarations do not depend on those of Node.js.
   * @param {(frame: any[]) => void} receive
   */
  constructor(connection, receive) {
    const socket = (this.#socket = /** @type {import("node:net").Socket} */ (connection));
    let input = Buffer.of();
    // An error is followed by "close".
    socket.setTimeout(0).setNoDelay().on("error", () => {}).on("end", () => socket.destroy()).on("data", (data) => {
      input = Buffer.concat([input, data]);
      while (input.length >= LENGTH_BYTES && input.length >= LENGTH_BYTES + input.readUInt32BE()) {
        const end = LENGTH_BYTES + input.readUInt32BE(), frame = fromCbor(input.subarray(LENGTH_BYTES, end));
        input = input.subarray(end);
        receive(frame);
      }
    });
    /** @type {Promise<unknown>} */
    this.ended = new Promise((resolve) => socket.on("close", resolve));
  }

  /**
   * The frames of one turn of the loop share a write.
   * @param {string} kind
   * @param {{ id?: number, target?: number, body?: Uint8Array, slots?: number[], isNested?: boolean }} [fields]
   */
  send(kind, { id = 0, target = 0, body = NO_BODY, slots = [], isNested = false } = {}) {
    const frame = toCbor([kind, id, target, body, slots, isNested]), length = Buffer.allocUnsafe(LENGTH_BYTES);
    length.writeUInt32BE(frame.length);
    if (this.#output.length === 0) process.nextTick(() => this.#socket.write(Buffer.concat(this.#output.splice(0))));
    this.#output.push(length, frame);
  }

  /** @param {Promise<unknown>} done */
  pauseUntil(done) {
    if (this.#socket.isPaused()) return;
    this.#socket.pause();
    void done.then(() => this.#socket.resume());
  }

  /** @param {boolean} isNeeded */
  keepProcessAlive(isNeeded) {
    if (isNeeded) this.#socket.ref();
    else this.#socket.unref();
  }

  abort() {
    this.#socket.destroy();
  }
}
