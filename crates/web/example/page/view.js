// Renders conversations. Text from peers reaches the page only through `textContent`.

/** @import { Entry } from "./history.js" */

/** @param {string} id */
export const element = (id) => /** @type {HTMLInputElement} */ (document.getElementById(id));

/**
 * @template {keyof HTMLElementTagNameMap} T
 * @param {T} tag
 * @param {Partial<HTMLElementTagNameMap[T]>} [properties]
 */
const create = (tag, properties) => Object.assign(document.createElement(tag), properties);

/** @param {string} did */
const short = (did) => `${did.slice(0, 6)}…${did.slice(-6)}`;

/** @param {number} bytes */
const size = (bytes) => (bytes < 1e3 ? `${bytes} B` : bytes < 1e6 ? `${Math.round(bytes / 1e3)} kB` : `${(bytes / 1e6).toFixed(1)} MB`);

/** @param {unknown} [error] Without one, clears the last. */
export function showProblem(error = "") {
  const code = error instanceof Error && "code" in error && typeof error.code === "string" && !error.message.includes(error.code)
    ? ` (${error.code})`
    : "";
  element("problem").textContent = error instanceof Error ? error.message + code : String(error);
}

/** @param {boolean} shown Whether a narrow screen shows the list of people instead of the conversation. */
export function showList(shown) {
  document.body.classList.toggle("listing", shown);
  element("toggle").ariaExpanded = String(shown);
}

/** @param {File} file */
function downloadLink(file) {
  // Control and direction characters could disguise the extension.
  const name = file.name.replace(/[\p{Cc}\p{Cf}]/gu, "_");
  // With this type the browser saves the file and never renders it as a page of this origin.
  const href = URL.createObjectURL(new Blob([file], { type: "application/octet-stream" }));
  return create("a", { href, download: name, textContent: `${name} (${size(file.size)})` });
}

/** @typedef {{ button: HTMLButtonElement, rows: Map<string, HTMLElement>, unread: number }} Conversation */

/** @type {Map<string, Conversation>} */
const conversations = new Map();
/** @type {Set<string | undefined>} */
let daemons = new Set();
let selected = "";

export const selectedPeer = () => selected;

/** @param {string} peer */
const label = (peer) => (daemons.has(peer) ? `Daemon ${short(peer)}` : short(peer));

function renderLabels() {
  let total = 0;
  for (const [peer, { button, unread }] of conversations) {
    button.textContent = label(peer) + (unread ? ` · ${unread} new` : "");
    button.ariaCurrent = String(peer === selected);
    total += unread;
  }
  if (selected) element("title").textContent = label(selected);
  element("toggle").textContent = total ? `People · ${total} new` : "People";
  document.title = total ? `(${total}) Overlane chat` : "Overlane chat";
}

/** @param {string} peer */
function conversationWith(peer) {
  let conversation = conversations.get(peer);
  if (!conversation) {
    conversation = { button: create("button", { type: "button", onclick: () => select(peer) }), rows: new Map(), unread: 0 };
    conversations.set(peer, conversation);
    element("peers").appendChild(create("li")).append(conversation.button);
  }
  return conversation;
}

/** @param {string[]} dids The daemons that this tab has joined. */
export function showDaemons(dids) {
  daemons = new Set(dids);
  dids.forEach(conversationWith);
  renderLabels();
}

/** @param {string} peer */
export function select(peer) {
  const conversation = conversationWith(peer);
  selected = peer;
  conversation.unread = 0;
  renderLabels();
  showList(false);
  const log = element("log");
  log.replaceChildren(...conversation.rows.values());
  log.scrollTop = log.scrollHeight;
  element("fields").disabled = false;
  element("text").focus();
}

/**
 * Adds an entry to its conversation, or updates its state.
 * @param {Entry} entry
 * @param {boolean} [unread]
 */
export function showEntry(entry, unread = false) {
  const conversation = conversationWith(entry.peer);
  let row = conversation.rows.get(entry.id);
  if (!row) {
    row = create("div", { className: entry.own ? "entry own" : "entry" });
    const body = row.appendChild(create("p", { dir: "auto" }));
    if (typeof entry.content === "string") body.textContent = entry.content;
    else body.append(downloadLink(entry.content));
    row.append(create("small"));
    conversation.rows.set(entry.id, row);
    if (unread && entry.peer !== selected) conversation.unread += 1;
  }
  const time = new Date(entry.timeMs).toLocaleString([], { dateStyle: "short", timeStyle: "short" });
  const state = entry.outcome?.replace("_", ", ") ?? "waiting";
  /** @type {HTMLElement} */ (row.lastChild).textContent = entry.own ? `You · ${time} · ${state}` : time;
  if (entry.peer === selected && !row.isConnected) {
    const log = element("log");
    const following = entry.own || log.scrollHeight - log.scrollTop - log.clientHeight < 40;
    log.append(row);
    if (following) log.scrollTop = log.scrollHeight;
  }
  renderLabels();
}
