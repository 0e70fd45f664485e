// Byte streams: a `Duplex` over the frames of an upgraded connection.
import { Duplex } from "node:stream";
import { OverlaneError } from "../errors.js";

export const STREAM_PROTOCOL = "overlane-stream/1";
// A frame is one byte for its kind, three for its length, and a body.
const DATA = 0, END = 1, ERROR = 2, DONE = 3;
const HEAD_BYTES = 4;
const BODY_MAX_BYTES = 1 << 16;

/** @type {(kind: number, length: number) => Buffer} */
const head = (kind, length) => Buffer.of(kind, length >> 16, (length >> 8) & 255, length & 255);

/** Whichever direction ends last also waits for the daemon's word that the member has all the data. */
export class MemberStream extends Duplex {
  #socket;
  #hasEnd = false;
  #hasSentEnd = false;
  #isDone = false;
  #isReading = true;
  #finish = () => {};

  /** @param {any} connection A socket. */
  constructor(connection) {
    super();
    const socket = (this.#socket = /** @type {import("node:net").Socket} */ (connection));
    let input = Buffer.of();
    // An error is followed by "close".
    socket.setTimeout(0).setNoDelay().on("error", () => {}).on("end", () => socket.destroy()).on("data", (data) => {
      input = Buffer.concat([input, data]);
      while (input.length >= HEAD_BYTES && input.length >= HEAD_BYTES + input.readUIntBE(1, 3)) {
        const end = HEAD_BYTES + input.readUIntBE(1, 3);
        this.#handle(input[0], input.subarray(HEAD_BYTES, end));
        input = input.subarray(end);
      }
    });
    socket.on("close", () => {
      if (!this.#isDone) this.destroy(new OverlaneError("stream/lost", "unreachable", "the stream was lost: this node has stopped"));
    });
  }

  /**
   * @param {number} kind
   * @param {Buffer} body
   */
  #handle(kind, body) {
    if (kind <= END && !this.#isReading) return;
    if (kind === DATA) {
      if (!this.push(body)) this.#socket.pause();
    } else if (kind === END) {
      this.#hasEnd = true;
      // No data follows, and `_read` is not called again.
      this.#socket.resume();
      if (this.#hasSentEnd) this.#finish = () => this.push(null);
      else this.push(null);
    } else if (kind === ERROR) {
      const { error, fault, message } = JSON.parse(body.toString());
      this.destroy(new OverlaneError(error, fault, message));
    } else {
      this.#isDone = true;
      this.#finish();
      if (!this.#isReading) this.#socket.destroy();
    }
  }

  /** Reads no more of a stream that was ended, and resolves once the member has all its data. */
  async _settle() {
    if (this.#isDone || this.destroyed) return;
    this.#isReading = false;
    this.#socket.resume();
    if (this.#hasSentEnd) this.#socket.write(head(DONE, 0));
    // The caller gets a failure, so it needs no listener of its own.
    this.on("error", () => {});
    await new Promise((resolve) => this.#socket.once("close", resolve));
    if (this.errored) throw this.errored;
    if (!this.#hasEnd) this.destroy();
  }

  _read() {
    this.#socket.resume();
  }

  /** @type {(chunk: Buffer, encoding: string, callback: () => void) => void} */
  _write(chunk, _encoding, callback) {
    this.#socket.cork();
    for (let start = 0; start < chunk.length; start += BODY_MAX_BYTES) {
      const body = chunk.subarray(start, start + BODY_MAX_BYTES);
      this.#socket.write(head(DATA, body.length));
      this.#socket.write(body);
    }
    // A failure comes as a frame, or with "close".
    this.#socket.write(Buffer.of(), (error) => error || callback());
    this.#socket.uncork();
  }

  /** @param {() => void} callback */
  _final(callback) {
    this.#hasSentEnd = true;
    if (this.#hasEnd) this.#finish = callback;
    const awaitsDone = this.#hasEnd;
    this.#socket.write(head(END, 0), (error) => error || awaitsDone || callback());
    if (!this.#isReading) this.#socket.write(head(DONE, 0));
  }

  /** @type {(error: Error | null, callback: (error: Error | null) => void) => void} */
  _destroy(error, callback) {
    this.#socket.destroy();
    callback(error);
  }
}
