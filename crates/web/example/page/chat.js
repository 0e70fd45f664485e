// Chat, rooms and file drop. With a bundler, import from "overlane".
import { describeTicket, open, OverlaneError } from "/package/index.js";
import { openHistory } from "./history.js";
import { cleanName, ownName, publishedNames, saveOwnName } from "./names.js";
import { Room } from "./room.js";
import { Typing } from "./typing.js";
import {
  element, lastSelected, select, selectedPeer, settings, showColleagues, showDaemons, showEntry, showList, showOwnName,
  showProblem,
} from "./view.js";

/** @import { Message } from "/package/index.js" */
/** @import { Entry } from "./history.js" */

/** A longer message is offered as a download instead of being shown. */
const TEXT_MAX_BYTES = 65_536;
const FILE_MAX_BYTES = 60_000_000;

addEventListener("unhandledrejection", (event) => {
  event.preventDefault();
  showProblem(event.reason);
});

/** Takes `join`, `network` and `to` from the address bar, because a ticket may be a secret. */
function takeLink() {
  const link = new URLSearchParams(location.hash.slice(1));
  window.history.replaceState(null, "", location.pathname + location.search);
  return link;
}

/** @param {URLSearchParams} link */
async function openNode(link) {
  const name = new URLSearchParams(location.search).get("as") ?? "chat";
  const ticket = await describeTicket(link.get("join") ?? "").catch(() => undefined);
  // A URL names no network, so the link carries it.
  const network = ticket?.network ?? (link.has("network") ? Number(link.get("network")) : undefined);
  return open(name, { network, shared: true });
}

const firstLink = takeLink();
const node = await openNode(firstLink).catch((error) => {
  element("status").textContent = "Stopped";
  showProblem(error);
  throw error;
});
const history = await openHistory(node.did);
/** Each message reaches one tab, which passes its entry on to the others. */
const otherTabs = new BroadcastChannel(`overlane-chat/${node.did}`);
otherTabs.addEventListener("message", ({ data: entry }) => showEntry(entry, !entry.own));
/** @type {Map<string, Room>} */
const rooms = new Map();
const typing = new Typing(node);

/** @param {Entry} entry */
async function record(entry) {
  await history.save(entry);
  showEntry(entry, !entry.own);
  otherTabs.postMessage(entry);
}

/** @param {string} [id] The group that has changed; all by default. */
async function updateRooms(id) {
  for (const group of await node.groups()) {
    if (!rooms.has(group.id)) {
      rooms.set(group.id, new Room(group, node.did));
      typing.addRoom(group);
    }
    // A first read waits for the room's host, which must not hold up the rest of the page.
    if (group.id === (id ?? group.id)) void rooms.get(group.id)?.update();
  }
}

/** Shows the team's names, and resolves to them. A name that has moved to another account is left out. */
async function updateNames() {
  const members = (await node.names()).filter(({ moved }) => !moved);
  const ownBefore = publishedNames.get(node.did);
  publishedNames.clear();
  for (const { did, name } of members) publishedNames.set(did, name);
  showColleagues(members.filter(({ did, removed }) => did !== node.did && !removed).map(({ did }) => did));
  if (publishedNames.get(node.did) !== ownBefore) showOwnName(node.did, ownName(node.did));
  return members;
}

/** @param {string} text An address or a published name, in lower case. */
async function didOf(text) {
  if (/^[0-9a-f]{40}$/.test(text)) return text;
  const member = (await updateNames()).find(({ name }) => name === text.normalize());
  if (!member) throw new Error("No member has this name. An address has 40 hexadecimal digits. Paste the whole link or address.");
  return member.did;
}

/** @param {string} ticket Or, in a team, the room's name. */
async function joinRoom(ticket) {
  const { id } = await node.joinGroup(ticket);
  await updateRooms(id);
  return id;
}

/** The example's server invites every visitor to its daemon's room. An application would check who is asking. */
async function joinLobby() {
  const response = await fetch(`invitation?${new URLSearchParams({ key: node.didKey })}`, { method: "POST" }).catch(() => undefined);
  if (response?.ok) await joinRoom(await response.text());
}

/** Opens the lobby, or without a room the conversation with the daemon. */
function selectFirst() {
  const [first = node.status().peers[0]?.did] = rooms.keys();
  if (first && !selectedPeer()) select(first);
}

/** @param {string} name */
function rename(name) {
  saveOwnName(node.did, name);
  showOwnName(node.did, ownName(node.did));
}

let lastTimeMs = 0;
/** Strictly increasing, because the history is ordered by it. */
const nextTimeMs = () => (lastTimeMs = Math.max(Date.now(), lastTimeMs + 1));

/**
 * Sends a saved entry and records its outcome. The key makes it safe to repeat this after a crash.
 * @param {Entry} entry
 */
async function deliver(entry) {
  try {
    const headers = entry.name ? { name: entry.name } : undefined;
    entry.messageId ??= (await node.send(entry.peer, entry.content, { key: entry.id, headers })).id;
    await history.save(entry);
    entry.outcome = (await node.outcome(entry.messageId)).state;
  } catch (error) {
    // After a storage failure the entry stays pending, and the next page load retries it.
    if (!(error instanceof OverlaneError) || error.fault === "store_failed_closed") throw error;
    entry.outcome = entry.messageId ? "unknown" : "not sent";
    showProblem(error);
  }
  await record(entry);
}

/** @param {string | File} content */
async function send(content) {
  showProblem();
  typing.stop();
  if (!selectedPeer()) throw new Error("Choose a conversation first.");
  const room = rooms.get(selectedPeer());
  if (room && typeof content !== "string") throw new Error("A room takes only text. Send the file to a person.");
  if (room) return room.post(String(content));
  if (content instanceof File && content.size > FILE_MAX_BYTES) throw new Error(`${content.name} is larger than 60 MB.`);
  const name = ownName(node.did);
  const entry = { id: crypto.randomUUID(), peer: selectedPeer(), name, own: true, timeMs: nextTimeMs(), content };
  await record(entry);
  void deliver(entry);
}

/** @param {Message} message */
function contentOf(message) {
  if (message.fileName === undefined && message.bytes <= TEXT_MAX_BYTES) return message.text();
  return new File([message.body], message.fileName ?? "message");
}

async function receive() {
  for await (const message of node.messages()) {
    const name = message.fromPublishedName ?? cleanName(message.headers?.name), content = contentOf(message);
    const entry = { id: message.id, peer: message.from, name, own: false, timeMs: nextTimeMs(), content };
    // Saving before the ack means that a crash repeats the message instead of losing it.
    await record(entry);
    void message.ack();
  }
}

function showStatus() {
  const { links, peers } = node.status();
  const offline = peers.length > 0 ? "Offline" : "Not joined";
  // The link for others is complete only once the peer is saved.
  const isOnline = element("status").classList.toggle("online", links.length > 0 && peers.length > 0);
  element("status").textContent = isOnline ? "Online" : offline;
  showDaemons(peers.flatMap(({ did }) => did ?? []));
  const link = new URLSearchParams({ ...(peers[0] && { join: peers[0].url }), network: String(node.network), to: node.did });
  const page = location.origin + location.pathname;
  element("link").value = `${page}#${link}`;
  element("second").setAttribute("href", `${page}?as=guest-${node.did.slice(0, 6)}#${link}`);
}

async function watch() {
  for await (const event of node.events()) {
    if (event.type === "link_up") void updateNames();
    if (event.type === "group") void updateRooms(event.group);
    else if (event.type !== "closed") showStatus();
    else {
      element("status").textContent = "Stopped. Reload the page to continue.";
      element("status").classList.remove("online");
      showProblem(event.error);
    }
  }
}

/** @param {URLSearchParams} link */
async function follow(link) {
  const [ticket, address] = [link.get("join"), link.get("to")?.toLowerCase()];
  showProblem();
  const to = address && await didOf(address);
  if (Number(link.get("network") ?? node.network) !== node.network) throw new Error("That link is for another network. Open it in a private window.");
  if (to && to !== node.did) select(to);
  if (!ticket) return;
  const isRoomName = publishedNames.size > 0 && !/:|^overlane\w{32}/.test(ticket);
  if (isRoomName || ticket.startsWith("group:")) return select(await joinRoom(ticket));
  element("status").textContent = "Joining…";
  await node.join(ticket).finally(showStatus);
  void updateNames();
  if (rooms.size === 0) await joinLobby();
  selectFirst();
}

/**
 * Clears the input and returns to the conversation. Restores the input if the action fails.
 * @param {string} form
 * @param {string} input
 * @param {(value: string) => unknown} action
 */
function onSubmit(form, input, action) {
  element(form).onsubmit = async (event) => {
    event.preventDefault();
    const { value } = element(input);
    if (!value.trim()) return;
    element(input).value = "";
    try {
      await action(value);
      if (form === "compose") return;
      settings.close();
      element("text").focus();
    } catch (error) {
      element(input).value ||= value;
      showProblem(error);
    }
  };
}

/** @param {FileList | null | undefined} files */
const sendFiles = (files) => Array.from(files ?? []).forEach((file) => void send(file));

onSubmit("compose", "text", send);
onSubmit("join", "ticket", (ticket) => follow(new URLSearchParams({ join: ticket.trim() })));
onSubmit("add", "address", (text) => follow(new URLSearchParams(text.trim().split("#")[1] ?? { to: text.trim() })));
onSubmit("introduce", "first-name", rename);
element("name").onchange = () => rename(element("name").value);
element("open-settings").onclick = () => settings.showModal();
addEventListener("storage", () => showOwnName(node.did, ownName(node.did)));
element("text").onkeydown = (event) => {
  if (event.key !== "Enter" || event.shiftKey || event.isComposing) return;
  event.preventDefault();
  element("text").form?.requestSubmit();
};
element("text").oninput = () => (element("text").value ? typing.start(selectedPeer()) : typing.stop());
element("attach").onclick = () => element("files").click();
element("files").onchange = () => {
  sendFiles(element("files").files);
  element("files").value = "";
};
element("toggle").onclick = () => showList(!document.body.classList.contains("listing"));
element("copy").onclick = async () => {
  element("link").select();
  await navigator.clipboard.writeText(element("link").value);
  element("copy").textContent = "Copied";
};
element("copy").onblur = () => (element("copy").textContent = "Copy");
addEventListener("hashchange", () => follow(takeLink()));
addEventListener("dragleave", () => document.body.classList.remove("dropping"));
addEventListener("dragover", (event) => {
  if (!event.dataTransfer?.types.includes("Files")) return;
  event.preventDefault();
  document.body.classList.add("dropping");
});
addEventListener("drop", (event) => {
  document.body.classList.remove("dropping");
  if (!event.dataTransfer?.files.length) return;
  event.preventDefault();
  sendFiles(event.dataTransfer.files);
});

const entries = await history.all();
for (const entry of entries) {
  showEntry(entry);
  if (entry.own && !entry.outcome) void deliver(entry);
}
void watch();
showStatus();
showOwnName(node.did, ownName(node.did));
await updateRooms();
const latest = lastSelected();
element("did").textContent = node.did;
element("key").textContent = node.didKey;
element("side").inert = false;
element("open-settings").disabled = false;
if (latest) select(latest);
else if (!firstLink.has("join")) selectFirst();
// Without a network, the page needs a ticket first.
if (!selectedPeer() && !firstLink.has("join")) settings.showModal();
void updateNames();
void receive();
void follow(firstLink);

// The page's Content Security Policy accepts a script's URL only from a policy.
const policy = Reflect.get(window, "trustedTypes")?.createPolicy("offline", { createScriptURL: () => "offline.js" });
navigator.serviceWorker?.register(policy?.createScriptURL("") ?? "offline.js").catch(() => {});
