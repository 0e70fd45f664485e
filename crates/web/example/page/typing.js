// Tells the others in a conversation that this user is typing. A late notice would be wrong, so these are live messages.
import { cleanName, ownName } from "./names.js";
import { showTyping } from "./view.js";

/** @import { OverlaneNode } from "/package/index.js" */

/** A notice may be dropped, so it is repeated while the user types. */
const REPEAT_MS = 1500;
/** A notice ends by itself, because its sender may close the page. */
const SHOWN_MS = 5000;
/** Each member costs a message, so a larger room gets no notices. */
const MEMBERS_MAX = 64;

export class Typing {
  #live;
  #did;
  #membersOf;
  /** @type {{ conversation: string, timeMs: number } | undefined} The last notice that this user is typing. */
  #sent;
  /** @type {Map<string, { conversation: string, name: string, timer: ReturnType<typeof setTimeout> }>} By DID. */
  #typists = new Map();

  /**
   * @param {OverlaneNode} node
   * @param {(conversation: string) => string[] | undefined} membersOf Returns the members if the conversation is a room.
   */
  constructor(node, membersOf) {
    this.#live = node.live("chat.typing");
    this.#did = node.did;
    this.#membersOf = membersOf;
  }

  /** @param {string} conversation A room's id or a person's DID. */
  start(conversation) {
    if (this.#sent?.conversation !== conversation) this.stop();
    if (this.#sent && performance.now() - this.#sent.timeMs < REPEAT_MS) return;
    this.#sent = { conversation, timeMs: performance.now() };
    this.#notify(conversation, true);
  }

  stop() {
    if (this.#sent) this.#notify(this.#sent.conversation, false);
    this.#sent = undefined;
  }

  /**
   * @param {string} conversation
   * @param {boolean} typing
   */
  #notify(conversation, typing) {
    const members = this.#membersOf(conversation), recipients = members ?? [conversation];
    if (recipients.length > MEMBERS_MAX) return;
    const body = JSON.stringify({ typing, room: members && conversation, name: ownName(this.#did) });
    // A recipient that runs an older release, or refuses this sender, shows nothing.
    for (const did of recipients) if (did !== this.#did) this.#live.send(did, body).catch(() => {});
  }

  /** Shows the others' notices until the node stops. Every tab of the node gets each of them. */
  async watch() {
    for await (const message of this.#live.listen()) {
      const { from } = message, { typing, room, name } = parse(message.text());
      clearTimeout(this.#typists.get(from)?.timer);
      // This tab's list of members may lack a newcomer, so knowing a room's id is enough.
      const isKnown = room === undefined || this.#membersOf(room) !== undefined;
      if (typing === true && isKnown) {
        const timer = setTimeout(() => this.#hide(from), SHOWN_MS);
        this.#typists.set(from, { conversation: room ?? from, name: cleanName(name), timer });
        showTyping(this.#typists);
      } else {
        this.#hide(from);
      }
    }
  }

  /** @param {string} did */
  #hide(did) {
    if (this.#typists.delete(did)) showTyping(this.#typists);
  }
}

/**
 * Anyone can send any text.
 * @param {string} text
 */
function parse(text) {
  try {
    return JSON.parse(text) ?? {};
  } catch {
    return {};
  }
}
