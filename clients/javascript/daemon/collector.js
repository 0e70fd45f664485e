// Asks for garbage collections while handles accumulate. A handle is too small for V8 to see a reason, but it keeps an
// entry in its owner's table.
import { setImmediate as nextTurn } from "node:timers/promises";
import { getHeapStatistics } from "node:v8";
import { measureMemory } from "node:vm";

/** This many further handles start a collection at any cost. It is half of an application's share of a table. */
const GROWTH_MAX = 512;
/** This many start one if it is cheap, because many programs may share the table. */
const GROWTH_MIN = 64;
/** A collection takes up to 5 ms for each MB of heap. These intervals make that 10% and 1% of the time. */
const BUSY_MS_PER_MB = 50, IDLE_MS_PER_MB = 500;
/** The idle interval doubles up to this factor while no handle arrives. */
const BACKOFF_MAX = 16;
/** A burst of this many handles that the program releases itself can recur without a collection. */
const BURST_MAX = 2048;

const heapMb = () => getHeapStatistics().used_heap_size / 1e6;

/** An eager measurement is the one request for an incremental collection that needs no flag of V8. */
async function collectGarbage() {
  const { emitWarning } = process;
  // Node.js would warn the program of an experimental function that it has not called.
  process.emitWarning = () => {};
  try {
    return measureMemory({ execution: "eager" });
  } finally {
    process.emitWarning = emitWarning;
  }
}

export class Collector {
  #held = 0;
  /** How many handles the program is known to need. */
  #baseline = 0;
  #backoff = 1;
  /** @type {number | undefined} */
  #cheapFromMs;
  /** @type {NodeJS.Timeout | undefined} */
  #timer;
  /** @type {Promise<void> | undefined} */
  #collection;

  /**
   * Counts a new handle, and returns a collection if no further one should arrive before its end.
   * @returns {Promise<void> | undefined}
   */
  add() {
    const growth = ++this.#held - this.#baseline;
    if (!this.#timer || this.#backoff > 1) this.#schedule(1);
    if (growth >= GROWTH_MAX) return this.#collect();
    this.#cheapFromMs ??= performance.now() + heapMb() * BUSY_MS_PER_MB;
    if (growth >= GROWTH_MIN && performance.now() >= this.#cheapFromMs) void this.#collect();
    return undefined;
  }

  remove() {
    this.#held -= 1;
    this.#baseline = Math.min(this.#baseline, this.#held + BURST_MAX);
  }

  /** The program has dropped a handle without releasing it. */
  noteCollected() {
    this.#baseline = Math.min(this.#baseline, this.#held);
  }

  /** @param {number} backoff */
  #schedule(backoff) {
    clearTimeout(this.#timer);
    this.#backoff = backoff;
    this.#timer = setTimeout(() => {
      this.#timer = undefined;
      if (this.#held > 0) void this.#collect();
    }, heapMb() * IDLE_MS_PER_MB * backoff).unref();
  }

  #collect() {
    return (this.#collection ??= this.#run());
  }

  async #run() {
    const held = this.#held;
    // Neither a paused socket nor a measurement keeps the process alive.
    const alive = setInterval(() => {}, 1000);
    await collectGarbage().catch((error) => console.error("overlane: cannot collect dropped objects; release them:", error));
    clearInterval(alive);
    this.#baseline = Math.min(held, this.#held);
    // Finalisers run in a task of their own.
    await nextTurn();
    this.#collection = this.#cheapFromMs = undefined;
    this.#schedule(Math.min(this.#backoff * 2, BACKOFF_MAX));
  }
}
