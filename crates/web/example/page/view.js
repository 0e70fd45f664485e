// Renders conversations. Text from peers reaches the page only through `textContent`.
import { publishedNames } from "./names.js";

/** @import { Entry } from "./history.js" */

/** @param {string} id */
export const element = (id) => /** @type {HTMLInputElement} */ (document.getElementById(id));

export const settings = /** @type {HTMLDialogElement} */ (document.getElementById("settings"));

/**
 * @template {keyof HTMLElementTagNameMap} T
 * @param {T} tag
 * @param {Partial<HTMLElementTagNameMap[T]>} [properties]
 */
const create = (tag, properties) => Object.assign(document.createElement(tag), properties);

/** @param {string} did */
const short = (did) => did.slice(0, 8);

/** @param {number} bytes */
const size = (bytes) => (bytes < 1e3 ? `${bytes} B` : bytes < 1e6 ? `${Math.round(bytes / 1e3)} kB` : `${(bytes / 1e6).toFixed(1)} MB`);

/** @param {unknown} [error] Without one, clears the last. */
export function showProblem(error = "") {
  const code = error instanceof Error && "code" in error && typeof error.code === "string" && !error.message.includes(error.code)
    ? ` (${error.code})`
    : "";
  element("problem").textContent = element("settings-problem").textContent = "";
  const place = element(settings.open ? "settings-problem" : "problem");
  place.textContent = error instanceof Error ? error.message + code : String(error);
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

/**
 * @typedef {object} Conversation
 * @property {HTMLButtonElement} button
 * @property {Map<string, HTMLElement>} rows
 * @property {number} unread
 * @property {string} [room]
 * @property {boolean} [isLoading]
 * @property {string[] | undefined} [here] The others who are in the room, if that is known.
 */

/** @type {Map<string, Conversation>} */
const conversations = new Map();
/** @type {Set<string | undefined>} */
let daemons = new Set();
/** @type {Map<string, Entry>} The latest entry of each other account, which has its current name. */
const latest = new Map();
let selected = "";
/** @type {Map<string, { conversation: string, name: string }>} Who is typing, by DID. */
let typists = new Map();

export const selectedPeer = () => selected;

const selectionKey = `overlane-chat/selected${location.search}`;

/** The conversation that this identity selected last, in any tab. */
export function lastSelected() {
  const peer = localStorage.getItem(selectionKey) ?? "";
  return conversations.has(peer) ? peer : undefined;
}

/**
 * An account's published or chosen name beside its short DID.
 * @param {string} did
 * @param {string | undefined} chosen
 */
function person(did, chosen) {
  const name = publishedNames.get(did) || chosen || (daemons.has(did) ? "Server" : "Guest");
  const shown = create("span", { className: "person", title: did });
  shown.dataset.initial = [...name][0].toUpperCase();
  shown.style.setProperty("--hue", String(parseInt(short(did), 16) % 360));
  shown.append(create("bdi", { textContent: name }), " ", create("code", { textContent: short(did) }));
  return shown;
}

/** @type {(did: string, name: string) => void} */
export function showOwnName(did, name) {
  element("me").replaceChildren(person(did, name));
  element("introduce").hidden = name !== "" || publishedNames.has(did);
  element("name").disabled = publishedNames.has(did);
  element("name").value = publishedNames.get(did) ?? name;
}

/** @param {string} peer */
function label(peer) {
  const room = conversations.get(peer)?.room;
  return room === undefined ? person(peer, latest.get(peer)?.name) : `# ${room}`;
}

function renderTyping() {
  const [first, ...others] = [...typists].filter(([, { conversation }]) => conversation === selected);
  if (!first) return element("typing").replaceChildren();
  const [did, { name }] = first;
  element("typing").replaceChildren(person(did, name), others.length === 0 ? " is typing…" : ` and ${others.length} more are typing…`);
}

/** @param {typeof typists} current */
export function showTyping(current) {
  typists = current;
  renderTyping();
}

/** The most people that the heading names. */
const HERE_MAX = 3;

function renderHere() {
  const here = conversations.get(selected)?.here;
  if (!here?.length) return element("here").replaceChildren(here ? "Nobody else is here" : "");
  const rest = here.length > HERE_MAX ? [`and ${here.length - HERE_MAX} more`] : [];
  element("here").replaceChildren("Here:", ...here.slice(0, HERE_MAX).map((did) => person(did, latest.get(did)?.name)), ...rest);
}

/** @type {(room: string, others: string[] | undefined) => void} */
export function showHere(room, others) {
  conversationWith(room).here = others;
  renderHere();
}

function renderLabels() {
  let total = 0;
  for (const [peer, { button, unread }] of conversations) {
    button.replaceChildren(label(peer));
    if (unread) button.append(create("small", { className: "unread", textContent: `${unread} new` }));
    button.ariaCurrent = String(peer === selected);
    total += unread;
  }
  if (selected) element("title").replaceChildren(label(selected));
  renderHere();
  document.body.classList.toggle("loading", Boolean(conversations.get(selected)?.isLoading));
  element("toggle").textContent = total ? `Chats (${total})` : "Chats";
  document.title = total ? `(${total}) Overlane chat` : "Overlane chat";
}

/**
 * @param {string} peer
 * @param {string} [room] The name, if `peer` is a group.
 */
function conversationWith(peer, room) {
  let conversation = conversations.get(peer);
  if (!conversation) {
    conversation = { button: create("button", { type: "button", onclick: () => select(peer) }), rows: new Map(), unread: 0, room };
    conversations.set(peer, conversation);
    element(room === undefined ? "peers" : "rooms").appendChild(create("li")).append(conversation.button);
  }
  return conversation;
}

/** @param {string[]} dids The daemons that this tab has joined. */
export function showDaemons(dids) {
  daemons = new Set(dids);
  for (const did of dids) conversationWith(did);
  renderLabels();
}

/** @param {string[]} dids The other members of the team. */
export function showColleagues(dids) {
  for (const did of dids) conversationWith(did);
  renderLabels();
}

/** @param {string} peer */
export function select(peer) {
  const conversation = conversationWith(peer);
  selected = peer;
  conversation.unread = 0;
  localStorage.setItem(selectionKey, peer);
  document.body.classList.toggle("room", conversation.room !== undefined);
  renderLabels();
  renderTyping();
  showList(false);
  const log = element("log");
  log.replaceChildren(...conversation.rows.values());
  log.scrollTop = log.scrollHeight;
  element("fields").disabled = false;
  element("text").focus();
}

/**
 * Creates an entry's row, or updates its state.
 * @param {Entry} entry
 * @param {HTMLElement | undefined} row
 */
function render(entry, row) {
  if (!row) {
    row = create("div", { className: entry.own ? "entry own" : "entry" });
    const sender = entry.author ?? entry.peer;
    if (!entry.own && entry.timeMs >= (latest.get(sender)?.timeMs ?? 0)) latest.set(sender, entry);
    if (!entry.own && entry.author) row.append(person(entry.author, entry.name));
    const body = row.appendChild(create("p", { dir: "auto" }));
    if (typeof entry.content === "string") body.textContent = entry.content;
    else body.append(downloadLink(entry.content));
    row.append(create("small"));
  }
  const date = new Date(entry.timeMs), isToday = date.toDateString() === new Date().toDateString();
  const time = date.toLocaleString([], { dateStyle: isToday ? undefined : "short", timeStyle: "short" });
  const state = entry.outcome?.replace("_", ", ") ?? "waiting";
  /** @type {HTMLElement} */ (row.lastChild).textContent = entry.own ? `You · ${time} · ${state}` : time;
  row.classList.toggle("waiting", entry.own && !entry.outcome);
  return row;
}

/** How far the log is scrolled from its end. */
const distanceToEnd = () => element("log").scrollHeight - element("log").scrollTop - element("log").clientHeight;

/**
 * Adds an entry to its conversation, or updates its state.
 * @param {Entry} entry
 * @param {boolean} [unread]
 */
export function showEntry(entry, unread = false) {
  const conversation = conversationWith(entry.peer), known = conversation.rows.get(entry.id), row = render(entry, known);
  conversation.rows.set(entry.id, row);
  if (!known && unread && entry.peer !== selected) conversation.unread += 1;
  if (entry.peer === selected && !row.isConnected) {
    const log = element("log"), following = entry.own || distanceToEnd() < 40;
    log.append(row);
    if (following) log.scrollTop = log.scrollHeight;
  }
  renderLabels();
}

/**
 * Replaces a room's content.
 * @param {{ id: string, name: string }} group
 * @param {{ entries: Entry[], note: string, isLoading: boolean, showEarlier: (() => void) | undefined }} content
 */
export function showRoom({ id, name }, { entries, note, isLoading, showEarlier }) {
  const conversation = conversationWith(id, name), known = conversation.rows;
  conversation.isLoading = isLoading;
  const rows = (conversation.rows = new Map());
  if (showEarlier) rows.set("earlier", known.get("earlier") ?? create("button", { textContent: "Show earlier posts", onclick: showEarlier }));
  for (const entry of entries) rows.set(entry.id, render(entry, known.get(entry.id)));
  if (note) rows.set("note", create("p", { className: "hint", textContent: note }));
  const lastKnown = entries.findLastIndex((entry) => known.has(entry.id)), added = entries.slice(lastKnown + 1);
  if (id !== selected && lastKnown >= 0) conversation.unread += added.filter(({ own }) => !own).length;
  renderLabels();
  if (id !== selected) return;
  // Rows that stay are not inserted again, so that a screen reader announces only the new ones.
  const log = element("log"), following = added.some(({ own }) => own) || distanceToEnd() < 40;
  const anchor = log.querySelector(".entry"), anchorTop = anchor?.getBoundingClientRect().top ?? 0;
  for (const [key, row] of known) if (rows.get(key) !== row) row.remove();
  [...rows.values()].forEach((row, index) => log.children[index] === row || log.insertBefore(row, log.children[index] ?? null));
  log.scrollTop = following ? log.scrollHeight : log.scrollTop + (anchor?.getBoundingClientRect().top ?? 0) - anchorTop;
}
