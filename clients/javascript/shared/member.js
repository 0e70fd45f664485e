// A tab's part in electing the leader, from when it is shown until it is frozen, hidden for good or closed.
import { OverlaneError } from "../errors.js";
import { Leader } from "./leader.js";
import { census, SILENT_TICKS_MAX, storeLock, tabLock, tabsChannel, TICK_MS, VERSION } from "./protocol.js";

/** @import { NodeOptions } from "../records.js" */
/** @import { Announcement } from "./protocol.js" */

/**
 * @typedef {object} Follower
 * @property {() => NodeOptions & { resumes: string | undefined }} options How to open the node.
 * @property {(leader: string) => void} follow
 * @property {(settings: NodeOptions) => void} adoptRelay Gets the settings of another tab.
 * @property {() => void} ping
 * @property {(error: OverlaneError) => void} excluded The node is open in a page that this one cannot share it with.
 * @property {(error: unknown) => void} failed
 * @property {() => void} deposed
 */

/** After this many silent ticks, a page that does not share the node is reported. */
const EXCLUDED_TICKS = 3;

/** @param {string} message */
const locked = (message) => new OverlaneError("store/locked", "store_failed_closed", message);

export class Member {
  id = crypto.randomUUID();
  #name;
  #follower;
  #channel;
  #left = new AbortController();
  /** Holds a lock until this tab leaves. */
  #hold = () => new Promise((resolve) => (this.#left.signal.aborted ? resolve(undefined) : this.#left.signal.addEventListener("abort", resolve)));
  #candidacy = new AbortController();
  /** @type {ReturnType<typeof setInterval> | undefined} */
  #timer;
  /** @type {Leader | undefined} */
  #leader;
  /** Ticks are counted instead of time, so that a page that has itself hung blames nobody. */
  #silentTicks = 0;
  /** @type {string | undefined} The page that had the store at the last silent tick. */
  #owner;
  #patience;

  /**
   * @param {string} name
   * @param {Follower} follower
   * @param {number} deposals How often this tab has lost the node in a row. Each time it waits twice as long before it
   * steals the node, so that a start which takes long can finish.
   */
  constructor(name, follower, deposals) {
    this.#name = name;
    this.#follower = follower;
    this.#patience = SILENT_TICKS_MAX * 2 ** deposals;
    this.#channel = tabsChannel(name);
    navigator.locks.request(tabLock(name, this.id), () => {
      if (this.#left.signal.aborted) return undefined;
      this.#channel.onmessage = ({ data }) => this.#handle(data);
      this.#timer = setInterval(() => this.#tick(), TICK_MS);
      this.#requestStore({ signal: this.#candidacy.signal });
      this.announce({ type: "find" });
      return this.#hold();
    }).catch((error) => follower.failed(new OverlaneError("store/no_storage", "store_failed_closed", `cannot take a Web Lock: ${error}`)));
  }

  /**
   * Tells every tab, including this one.
   * @param {Announcement} announcement
   */
  announce(announcement) {
    if (this.#left.signal.aborted) return;
    this.#channel.postMessage(announcement);
    queueMicrotask(() => this.#handle(announcement));
  }

  /** @param {Announcement} announcement */
  #handle(announcement) {
    if (this.#left.signal.aborted) return;
    const leader = this.#leader;
    if (announcement.type === "busy") this.heard();
    if (announcement.type === "find" && leader) {
      if (leader.isServing) leader.whileLeading(() => this.#proclaim());
      else this.announce({ type: "busy" });
    }
    if (announcement.type === "deleted") {
      this.#follower.failed(new OverlaneError("store/poisoned", "store_failed_closed", "a page has deleted the node"));
    }
    if (announcement.type === "hello" && announcement.version === VERSION) {
      this.#follower.adoptRelay(announcement.settings);
    }
    if (announcement.type === "hello" && announcement.leader === this.id) leader?.whileLeading(() => void leader.welcome(announcement));
    if (announcement.type !== "leader") return;
    this.heard();
    if (announcement.version === VERSION) this.#follower.follow(announcement.leader);
    else this.#follower.excluded(locked(`another release of Overlane has the node "${this.#name}" open: reload the other tabs`));
  }

  #proclaim() {
    this.announce({ type: "leader", version: VERSION, leader: this.id });
  }

  /** The leader has answered. */
  heard() {
    this.#silentTicks = 0;
  }

  #tick() {
    this.#leader?.sweep();
    this.#follower.ping();
    if (++this.#silentTicks === 1) return;
    this.announce({ type: "find" });
    if (!this.#leader) this.#challenge().catch(() => {});
  }

  async #challenge() {
    const { pages, owner } = await census(this.#name);
    if (owner !== this.#owner) this.#silentTicks = Math.min(this.#silentTicks, 2);
    this.#owner = owner;
    if (!owner || this.#leader || this.#left.signal.aborted) return;
    const sharers = [...pages].filter(([tab, page]) => page === owner && tab !== this.id);
    if (sharers.length === 0 && this.#silentTicks >= EXCLUDED_TICKS) {
      this.#follower.excluded(locked(`the node "${this.#name}" is open without { shared: true }: close it, or open with { wait: true }`));
    } else if (sharers.length > 0 && this.#silentTicks > this.#patience) {
      this.heard();
      this.#candidacy.abort();
      this.#requestStore({ steal: true }, owner);
    }
  }

  /**
   * @param {LockOptions} options
   * @param {string} [robbed]
   */
  #requestStore(options, robbed) {
    let wasGranted = false;
    const end = (/** @type {unknown} */ failure) => {
      if (this.#left.signal.aborted) return;
      if (failure) this.#follower.failed(failure);
      else this.#follower.deposed();
    };
    navigator.locks.request(storeLock(this.#name), options, () => {
      if (this.#left.signal.aborted || options.signal?.aborted) return undefined;
      wasGranted = true;
      const leader = (this.#leader = new Leader(this.#name, this.id, end));
      void leader.open(this.#follower.options(), robbed).then(() => leader.whileLeading(() => this.#proclaim()));
      return this.#hold();
    }).catch(() => wasGranted && end(undefined));
  }

  /** Releases everything within this task, which may be the page's last. */
  leave() {
    this.#left.abort();
    this.#leader?.suspend();
    this.#candidacy.abort();
    clearInterval(this.#timer);
    this.#channel.close();
  }

  /** Like `leave`, but a node that this tab runs shuts down gracefully. Resolves to that node's leftovers. */
  async close() {
    this.#candidacy.abort();
    const left = await Promise.race([this.#leader?.close(), this.#hold().then(() => undefined)]);
    this.leave();
    return left;
  }
}
