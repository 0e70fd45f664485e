// A group's presence, which tabs and the daemon's client share.

/** @import { PresenceChange } from "./records.js" */
/** @typedef {Map<string, string | undefined>} Members Names by DID. */

/** Gives a reader the difference between what it has read and the present, also when another node or run takes over. */
export class PresenceBuffer {
  /** @type {Members} What the node has reported. */
  #here = new Map();
  /** Whether the node's first list is still incomplete. */
  #isListing = true;
  #isUnknown = false;
  /** @type {Members | undefined} What the reader knows after the last of the changes. */
  #shown;
  #showsUnknown = false;
  /** @type {PresenceChange[]} */
  #changes = [];

  /** @param {PresenceChange} report */
  push({ change, member = "", name }) {
    // A tab learns of a takeover only from the new node's first list.
    if (change === "here" && !this.#isListing) this.#beginList();
    if (change === "here" || change === "joined") this.#here.set(member, name);
    if (change === "left") this.#here.delete(member);
    if (change === "current") this.#isListing = this.#isUnknown = false;
    if (change === "unknown") this.#isUnknown = true;
  }

  interrupt() {
    this.#beginList();
    this.#isUnknown = true;
  }

  #beginList() {
    this.#here.clear();
    this.#isListing = true;
  }

  shift() {
    if (this.#changes.length === 0) this.#compare();
    return this.#changes.shift();
  }

  #compare() {
    if (this.#isUnknown && !this.#showsUnknown) {
      this.#changes.push({ change: "unknown" });
      this.#showsUnknown = true;
    }
    if (this.#isUnknown || this.#isListing) return;
    const shown = this.#shown ?? new Map();
    this.#add("left", shown, this.#here);
    this.#add(this.#shown ? "joined" : "here", this.#here, shown);
    if (!this.#shown || this.#showsUnknown) this.#changes.push({ change: "current" });
    this.#shown = new Map(this.#here);
    this.#showsUnknown = false;
  }

  /**
   * @param {PresenceChange["change"]} change
   * @param {Members} members
   * @param {Members} except
   */
  #add(change, members, except) {
    for (const [member, name] of members) if (!except.has(member)) this.#changes.push({ change, member, ...(name && { name }) });
  }
}
