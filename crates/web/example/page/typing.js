// Tells the others in a conversation that this user is typing. A late notice would be wrong, so these are live messages.
import { cleanName, ownName } from "./names.js";
import { showTyping } from "./view.js";

/** @import { Group, GroupLive, LiveListener, OverlaneNode } from "/package/index.js" */

/** A notice may be dropped, so it is repeated while the user types. */
const REPEAT_MS = 1500;
/** A notice ends by itself, because its sender may close the page. */
const SHOWN_MS = 5000;
const NAMESPACE = "chat.typing";

export class Typing {
  #live;
  #did;
  /** @type {Map<string, GroupLive>} By the room's id. */
  #rooms = new Map();
  /** @type {{ conversation: string, timeMs: number } | undefined} The last notice that this user is typing. */
  #sent;
  /** @type {Map<string, { conversation: string, name: string, timer: ReturnType<typeof setTimeout> }>} By DID. */
  #typists = new Map();

  /** @param {OverlaneNode} node */
  constructor(node) {
    this.#live = node.live(NAMESPACE);
    this.#did = node.did;
    void this.#watch(this.#live.listen());
  }

  /** @param {Group} group */
  addRoom(group) {
    const live = group.live(NAMESPACE);
    this.#rooms.set(group.id, live);
    // It fails once the owner has removed this node, which then has nothing to show.
    this.#watch(live.listen(), group.id).catch(() => {});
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
    const body = JSON.stringify({ typing, name: ownName(this.#did) });
    // A recipient that refuses this sender shows nothing.
    (this.#rooms.get(conversation)?.send(body) ?? this.#live.send(conversation, body)).catch(() => {});
  }

  /**
   * Shows the others' notices until the node stops. Every tab of the node gets each of them.
   * @param {LiveListener} listener
   * @param {string} [room]
   */
  async #watch(listener, room) {
    for await (const message of listener) {
      const { from } = message, { typing, name } = parse(message.text());
      clearTimeout(this.#typists.get(from)?.timer);
      if (typing === true && from !== this.#did) {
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
