// What the views' buttons and forms do. An action returns the text for its section's status line.
import { call, download } from "./ask.js";
import { choose, copy, failure, lengthen, peerText, prompt, showTicket, valuesOf } from "./controls.js";
import { listMoreParked, retry, retryAll } from "./delivery.js";
import { byId, el } from "./dom.js";
import { describeMember, noteAnswers } from "./members.js";
import { describe, follow, outcome } from "./outbox.js";
import { readKeys, readPosts, whoIsHere } from "./posts.js";
import { command, count, did, nameOf } from "./words.js";

/** @typedef {import("./outbox.js").Sent} Sent */
/** @typedef {import("./members.js").Overlay} Overlay */
/** @typedef {import("./overview.js").Group} Group */
/** @typedef {{ ticket: string }} Ticket */
/** @typedef {{ set_aside_mail: { mails: number, partial: boolean } }} WithMail */

const PEER = { name: "account", label: "Contact name or DID", list: "contact-names" };

/** @param {string} id */
const field = (id) => /** @type {HTMLInputElement} */ (byId(id));

// Submitting an unchanged draft again reuses its idempotency key, so a lost response causes no duplicate.
let draft = { content: "", key: "" };

/** @type {(text: string) => string} */
const hex = (text) => Array.from(new TextEncoder().encode(text), (byte) => byte.toString(16).padStart(2, "0")).join("");

/** @type {(digits: string) => Uint8Array<ArrayBuffer>} */
function fromHex(digits) {
  const bytes = new Uint8Array(digits.length / 2);
  for (let index = 0; index < bytes.length; index += 1) bytes[index] = parseInt(digits.slice(2 * index, 2 * index + 2), 16);
  return bytes;
}

// The browser reads a download's content after the click has returned.
const DOWNLOAD_KEPT_MS = 60_000;

/** @param {Ticket} shared */
const showFileTicket = ({ ticket }) => showTicket("File ticket", "The recipient runs this command. Anyone who has the ticket can use it.",
  { ticket, command: `overlane fetch ${ticket}` });

/**
 * A received message with its whole body, unless it has left the queue.
 * @type {(id: string, report: (text: string) => void) => Promise<{ text: string | null, hex?: string, file_name?: string } | undefined>}
 */
async function wholeMessage(id, report) {
  report("Downloading…");
  const path = `/v1/queue?${new URLSearchParams({ id, text: "true" })}`;
  return (await download(path, (percent) => report(`Downloading… ${percent} %`))).messages[0];
}

/** @type {(overlay: WithMail, fate: string) => unknown} */
const mailNote = ({ set_aside_mail: { mails, partial } }, fate) => [mails > 0 && ` Its uncollected mail (${count(mails, "mail", "mails")}) is ${fate}.`,
  partial && " A server did not answer, so its mail is not counted."];

/** @param {string} id */
async function resend(id) {
  /** @type {Sent} */
  const sent = await call("POST", `/v1/outbox/${id}/retry`);
  follow("pending-result", sent);
  return outcome("pending-result", sent);
}

/** @param {string} member */
const renameMember = (member) => prompt({ title: "Rename this member", verb: "Rename", fields: [{ name: "name", label: "Name", value: nameOf(member) }],
  text: "The name changes for the whole team. Messages to the old name then fail." },
({ name }) => call("POST", "/v1/overlay/rename", { member, name }).then(() => `Renamed to ${name}.`));

/** @type {(text: string) => string[]} */
const tagsIn = (text) => text.normalize("NFC").toLowerCase().split(/[\s,]+/).filter(Boolean);

/** @type {(member: string, before: string[]) => Promise<unknown>} */
const retagMember = (member, before) => prompt({ title: "Change this member's tags", verb: "Save",
  fields: [{ name: "tags", label: "Tags", value: before.join(" "), optional: true }],
  text: "Separate tags by spaces. A tag brings its groups and tables, once their owners are online." },
async (values) => {
  const after = tagsIn(values.tags);
  // The additions come first, so that a tag which the node refuses takes nothing away.
  const changes = { tag: after.filter((tag) => !before.includes(tag)), untag: before.filter((tag) => !after.includes(tag)) };
  for (const [path, tags] of Object.entries(changes)) if (tags.length > 0) await call("POST", `/v1/overlay/${path}`, { member, tags });
  return "Saved the tags.";
});

/** @type {(member: string, name: string) => Promise<unknown>} */
async function replaceMember(member, name) {
  /** @type {Ticket & WithMail & { groups: string[] } | undefined} */
  const replaced = await prompt({ title: "Replace this member's machine?", verb: "Replace",
    text: [did(member), " is removed, and the invitation that admitted it is closed. You get a ticket with its name, tags and confinement."] },
  () => call("POST", "/v1/overlay/replace", { member }));
  if (!replaced) return undefined;
  const { ticket, groups } = replaced;
  await showTicket("Replacement", "The new machine runs this command. It works once, within 7 days; keep it secret.", { ticket, command: `overlane start ${ticket}` },
    groups.length > 0 && ["The old machine owned these groups, which must be created again: ", peerText(groups.join(", "))]);
  return [`Removed the old machine of ${name}.`, mailNote(replaced, "set aside until it expires")];
}

/** @type {Record<string, (argument: string, values: Record<string, string>, report: (text: string) => void) => Promise<unknown>>} */
const ACTIONS = {
  copy,
  readKeys,
  readPosts,
  renameMember,
  resend,
  whoIsHere,

  async send(_, { to, text }) {
    const content = JSON.stringify([to, text]);
    if (draft.content !== content) draft = { content, key: crypto.randomUUID() };
    follow("send-result", undefined);
    const query = new URLSearchParams({ to, wait: "10s", until: "settled" });
    /** @type {Sent} */
    const sent = await call("POST", `/v1/messages?${query}`, text, { "idempotency-key": draft.key });
    draft = { content: "", key: "" };
    const rejected = sent.state === "rejected";
    if (!rejected && field("send-text").value === text) field("send-text").value = "";
    follow("send-result", sent);
    return outcome("send-result", sent);
  },

  resendUnconfirmed: (id) => prompt({ title: "Send this message again?", text: "It may have arrived, and would then arrive twice.", verb: "Send again" }, () => resend(id)),

  discard: (id) => prompt({ title: "Discard this message?", text: "Its body is deleted, so it cannot be sent again. A copy that has left this node may still arrive.", verb: "Discard" },
    () => call("POST", `/v1/outbox/${id}/discard`).then(() => "Discarded.")),

  showMore: async (listing) => lengthen(listing),

  async readMessage(id, _, report) {
    const message = await wholeMessage(id, report);
    report("");
    if (message === undefined) return "The message is no longer in the queue.";
    if (message.text === null) return "The message is not text. Download it instead.";
    return choose("Message", el("p", { class: "body posts", role: "group", "aria-label": "Text", tabindex: "0" }, peerText(message.text)), []);
  },

  async download(id, _, report) {
    const message = await wholeMessage(id, report);
    if (message === undefined) return "The message is no longer in the queue.";
    // This type keeps the browser from showing a peer's file as a page of this origin.
    const href = URL.createObjectURL(new Blob([message.text ?? fromHex(message.hex ?? "")], { type: "application/octet-stream" }));
    Object.assign(document.createElement("a"), { href, download: message.file_name ?? id }).click();
    setTimeout(() => URL.revokeObjectURL(href), DOWNLOAD_KEPT_MS);
    return "Downloaded. The message stays in the queue until you delete it.";
  },

  async compose(to) {
    field("send-to").value = to;
    field("send-text").focus();
  },

  async goTo(heading) {
    byId("views").querySelector(`[data-view=${byId(heading).closest(".view")?.id}]`)?.dispatchEvent(new Event("click"));
    byId(heading).focus({ preventScroll: true });
    byId(heading).scrollIntoView();
  },

  retry: async (id) => (await retry([id]) > 0 ? "Returned to the queue." : "The message is no longer parked."),

  retryAll: () => prompt({ title: "Retry all parked messages?", text: "They return to the receive queue, and consumers get them again.", verb: "Retry all" },
    async () => `Returned ${count(await retryAll(), "message", "messages")} to the queue.`),

  moreParked: async () => listMoreParked(),

  async member(member) {
    const { title, content, tags, edits, change } = describeMember(member);
    const chosen = await choose(title, content, ["Copy DID", ...edits, change, change === "Readmit" && "Readmit without its mail"]);
    if (chosen === undefined) return undefined;
    if (chosen === "Copy DID") return copy(member);
    if (chosen === "Rename") return renameMember(member);
    if (chosen === "Change tags") return retagMember(member, tags);
    if (chosen === "Replace machine") return replaceMember(member, title);
    if (chosen === "Readmit" || chosen === "Readmit without its mail") {
      const discard_mail = chosen !== "Readmit";
      const fate = discard_mail ? "discarded" : "released";
      return prompt({ title: "Readmit this account?", verb: "Readmit",
        text: ["Whoever has the key of ", did(member), ` can link again, without an invitation. Its uncollected mail is ${fate}.`] },
      () => call("POST", "/v1/overlay/readmit", { member, discard_mail }).then((overlay) => [`Readmitted ${title}.`, mailNote(overlay, fate)]));
    }
    return prompt({ title: "Remove this member?", verb: "Remove",
      text: ["No member will link to ", did(member), " or accept its messages. The invitation that admitted it is closed, unless it is shared and has no tags."] },
    () => call("POST", "/v1/overlay/remove", { member }).then((/** @type {Overlay & WithMail} */ overlay) => {
      const open = overlay.invitations.find(({ state, admitted }) => state === "open" && admitted.includes(member));
      const warning = open && ` It can join again with a new account until you revoke invitation ${open.id}.`;
      return [`Removed ${title}.`, mailNote(overlay, "set aside until it expires"), warning];
    }));
  },

  pingMembers: async () => noteAnswers(await call("GET", "/v1/overlay?brief=true&ping=true")),

  acceptName: (name) => prompt({ title: "Accept this name?", verb: "Accept",
    text: `This node knew another account as ${name}. Messages to that name will go to the new one.` },
  () => call("POST", "/v1/overlay/accept-name", { name }).then(() => "Accepted.")),

  revokeInvitation: (id) => prompt({ title: "Revoke this invitation?", text: "The accounts that it admitted stay members.", verb: "Revoke" },
    () => call("POST", "/v1/overlay/revoke", { id }).then(() => "Revoked.")),

  acknowledge: (id) => prompt({ title: "Delete this message?", text: "It leaves the receive queue, and no program will receive it.", verb: "Delete" },
    () => call("POST", "/v1/ack", { ids: [id] }).then(() => "Deleted.")),

  cancel: (id) => prompt({ title: "Stop sending this message?", text: "A copy that was already sent or stored as mail may still arrive.", verb: "Stop sending" },
    async () => `The message ${describe(await call("DELETE", `/v1/outbox/${id}`))}.`),

  addContact: (peer) => prompt({
    title: "Add contact", verb: "Add",
    fields: [{ name: "name", label: "Name" }, { name: "peer", label: "DID or ticket", value: peer }],
  }, (values) => call("POST", "/v1/contacts", values).then(() => `Added ${values.name}.`)),

  removeContact: (peer) => prompt({ title: "Remove this contact?", verb: "Remove",
    text: [did(peer), " is no longer a contact of this node, and loses its tags. A member stays one, and keeps the name by which the team knows it."] },
    () => call("DELETE", "/v1/contacts", { peer }).then(() => "Removed.")),

  block: (peer) => prompt({ title: "Block this account?", verb: "Block",
    text: ["This node will refuse the messages and file fetches of ", did(peer), ", and hide its group posts."] },
  () => call("POST", "/v1/contacts/block", { peer }).then(() => "Blocked.")),

  unblock: (peer) => call("POST", "/v1/contacts/unblock", { peer }).then(() => "Unblocked."),

  async invite(role) {
    /** @type {(values: Record<string, string>) => Promise<Ticket & { command: string, only_here: boolean }>} */
    const issue = ({ name, tags = "" }) => call("POST", "/v1/invite", { name, tags: tagsIn(tags) });
    const isOpen = role === "open";
    const invited = await (isOpen ? issue({}) : prompt({ title: "Invite someone", verb: "Invite",
      fields: [{ name: "name", label: "The newcomer's name" }, { name: "tags", label: "Tags, if any", optional: true }] }, issue));
    if (!invited) return;
    await showTicket("Invitation", ["The newcomer runs this command. ", isOpen ? "Anyone who has the ticket can use it." : "It works once, within 7 days; keep it secret."], invited,
      invited.only_here && ["This ticket works only on this machine, where the newcomer needs a home of its own: set OVERLANE_HOME. For other machines, run ",
        command("stop"), " and ", command("start --listen 0.0.0.0"), ", and invite again."]);
  },

  createGroup: () => prompt({ title: "Create group", verb: "Create",
    fields: [{ name: "name", label: "Group name" }, { name: "tag", label: "For every member with this tag, if any", optional: true }] },
  ({ name, tag }) => call("POST", "/v1/groups", { name, for_tag: tag.trim() || undefined }).then(() => "Created.")),

  joinGroup: () => prompt({ title: "Join group", verb: "Join", fields: [{ name: "ticket", label: "Group ticket or name" }] },
    (values) => call("POST", "/v1/groups/join", values).then((/** @type {Group} */ { member, courses }) => (
      !member && courses.some(({ error }) => error === "group/not_here")
        ? "This node is not invited. It joins once the owner invites it." : "Joined."
    ))),

  inviteAll: (group) => prompt({ title: "Invite all members?", text: "They join by the group's name.", verb: "Invite" },
    async () => {
      /** @type {{ invited: string[], former: string[], left_out: unknown[] }} */
      const { invited, former, left_out: leftOut } = await call("POST", "/v1/groups/invite", { group, all: true });
      return [`Invited ${count(invited.length, "member", "members")}.`,
        former.length > 0 && ` Skipped ${count(former.length, "former member", "former members")}: ${former.join(", ")}.`,
        leftOut.length > 0 && ` Left out ${leftOut.length} without a usable key.`];
    }),

  post: (group) => prompt({ title: "Post to the group", verb: "Post", fields: [{ name: "text", label: "Text" }] },
    ({ text }) => call("POST", "/v1/groups/post", { group, bodies: [hex(text)] }).then(() => "Posted.")),

  putKey: (table) => prompt({ title: "Set a key", verb: "Set", fields: [{ name: "key", label: "Key" }, { name: "text", label: "Value" }] },
    ({ key, text }) => call("POST", "/v1/tables/put", { table, entries: [{ key, text }] }).then(() => "Set.")),

  deleteKey: (table) => prompt({ title: "Delete a key", verb: "Delete", fields: [{ name: "key", label: "Key" }] },
    ({ key }) => call("POST", "/v1/tables/delete", { table, keys: [key] }).then(() => "Deleted.")),

  async inviteMember(group) {
    /** @type {Ticket | undefined} */
    const invited = await prompt({ title: "Invite to the group", verb: "Invite", fields: [PEER] },
      ({ account }) => call("POST", "/v1/groups/invite", { group, account, member: true, host: false }));
    if (invited) await showTicket("Group ticket", "The new member runs this command.", { ticket: invited.ticket, command: `overlane group join ${invited.ticket}` });
  },

  removeMember: (group) => prompt({ title: "Remove a member", text: "The member cannot read later posts.", verb: "Remove", fields: [PEER] },
    ({ account }) => call("POST", "/v1/groups/remove", { group, account }).then(() => "Removed.")),

  async share() {
    /** @type {Ticket | undefined} */
    const shared = await prompt({ title: "Share a file", verb: "Share", fields: [{ name: "path", label: "Absolute path on the node's machine" }] },
      (values) => call("POST", "/v1/share", values));
    if (shared) await showFileTicket(shared);
  },

  shareTicket: async (number) => showFileTicket(await call("POST", "/v1/refs/ticket", { number: Number(number) })),

  revoke: (number) => prompt({ title: "Revoke this share?", text: "Its tickets stop working for good. Copies that were already fetched remain.", verb: "Revoke",
    fields: [{ name: "reason", label: "Reason, shown to ticket holders", value: "no longer shared" }] },
  ({ reason }) => call("POST", "/v1/refs/revoke", { number: Number(number), reason }).then(() => "Revoked.")),
};

/**
 * Runs the actions from now on.
 * @param {() => void} changed called after each action
 */
export function handleActions(changed) {
  /** @type {WeakSet<HTMLElement>} */
  const running = new WeakSet();
  /** @type {(source: HTMLElement, values: Record<string, string>) => Promise<void>} */
  const run = async (source, values) => {
    const { action = "", argument = "" } = source.dataset;
    const result = source.closest("section")?.querySelector(".result");
    if (running.has(source)) return;
    running.add(source);
    result?.replaceChildren({ send: "Sending…", pingMembers: "Checking…", whoIsHere: "Asking…" }[action] ?? "");
    if (result?.id === "pending-result") follow(result.id, undefined);
    const text = await ACTIONS[action](argument, values, (progress) => result?.replaceChildren(progress)).catch(failure);
    result?.replaceChildren(...el("span", {}, text).childNodes);
    running.delete(source);
    changed();
  };
  byId("parts").addEventListener("click", ({ target }) => {
    const source = /** @type {HTMLElement} */ (target).closest("button[data-action]");
    if (source instanceof HTMLElement) run(source, {});
  });
  for (const id of ["contact-search", "period"]) byId(id).addEventListener("input", changed);
  byId("parts").addEventListener("submit", (event) => {
    event.preventDefault();
    if (event.target instanceof HTMLFormElement) run(event.target, valuesOf(event.target));
  });
}
