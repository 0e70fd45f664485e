// Buttons, lists, dialogs and error texts that the views share.
import { Refused, Unanswered } from "./ask.js";
import { byId, code, el, empty, show } from "./dom.js";
import { withNames } from "./words.js";

/** @typedef {{ name: string, label: string, value?: string, list?: string, optional?: boolean }} Field */

/**
 * A button that runs an action of actions.js. It has no listener of its own, so lists can be redrawn freely.
 * @param {string} label
 * @param {string} subject what it applies to, for screen readers
 * @param {string} action
 * @param {string} argument
 */
export const button = (label, subject, action, argument) => el("button",
  { type: "button", "data-action": action, "data-argument": argument, "aria-label": `${label} ${subject}` }, label);

/**
 * Text from a peer. Control characters become visible, and its direction cannot affect the text around it.
 * @param {string} text
 */
export const peerText = (text) => el("bdi", {}, text.replaceAll("\r\n", "\n")
  .replace(/(?![\n\t])[\p{Cc}\p{Bidi_Control}]/gu, (it) => `\\u{${it.charCodeAt(0).toString(16)}}`));

/** @type {(content: unknown[], buttons?: unknown[]) => HTMLElement} */
export const item = (content, buttons = []) =>
  el("li", {}, el("div", {}, content), buttons.some(Boolean) && el("p", { class: "buttons" }, buttons));

/** @type {(...content: unknown[]) => HTMLElement} */
export const detail = (...content) => el("p", { class: "detail" }, content);

/** @type {(items: HTMLElement[], ...none: unknown[]) => HTMLElement} */
export const list = (items, ...none) => (items.length > 0 ? el("ul", { class: "items" }, items) : empty(none));

const TEXT_SHOWN = 600;

/** @param {{ id: string, text: string | null, file_name?: string }} message */
export const messageBody = ({ id, text, file_name: name }) => [
  name !== undefined && el("p", {}, "File ", el("strong", {}, peerText(name))),
  text !== null && el("p", { class: "body quoted" }, peerText(text.slice(0, TEXT_SHOWN)), text.length > TEXT_SHOWN && "…"),
  text === null && name === undefined && detail("Its content is not shown here."),
  (text === null || text.length > TEXT_SHOWN || name !== undefined) && el("p", { class: "buttons" },
    (text === null ? name === undefined : text.length > TEXT_SHOWN) && button("Show all", "of this message", "readMessage", id),
    button("Download", name ?? "this message", "download", id)),
];

// The most entries that the API lists at once.
const LISTED_MAX = 8_192;

/** @type {Map<string, number>} */
const lengths = new Map();

/** @type {(listing: string) => number} */
export const lengthOf = (listing) => lengths.get(listing) ?? 10;

/** @param {string} listing */
export function lengthen(listing) {
  lengths.set(listing, Math.min(lengthOf(listing) * 5, LISTED_MAX));
}

/**
 * The end of a list that is cut short: a button for more, or the command that lists them all.
 * @type {(listing: string, text: string, all: HTMLElement) => HTMLElement}
 */
export const showMore = (listing, text, all) => (lengthOf(listing) < LISTED_MAX
  ? el("p", { class: "buttons more" }, button("Show more", `${listing} messages`, "showMore", listing), el("span", { class: "detail" }, text))
  : detail(`${text}: `, all));

/** @type {(old: ChildNode, fresh: ChildNode) => void} */
function patch(old, fresh) {
  if (old.isEqualNode(fresh)) return;
  if (!(old instanceof Element && fresh instanceof Element && old.cloneNode().isEqualNode(fresh.cloneNode()))
    || old.childNodes.length !== fresh.childNodes.length) return old.replaceWith(fresh);
  [...fresh.childNodes].forEach((child, at) => patch(old.childNodes[at], child));
}

/**
 * Like `show`, but while the rows have the same `data-key`s it replaces only the nodes that differ. Live figures then
 * disturb neither a selection nor a screen reader's position.
 * @type {(id: string, rows: Element[]) => void}
 */
export function update(id, rows) {
  const old = [...byId(id).children];
  const isSame = old.length === rows.length && rows.every((row, at) => row.cloneNode().isEqualNode(old[at].cloneNode()));
  if (isSame) rows.forEach((row, at) => patch(old[at], row));
  else show(id, rows);
}

/**
 * A section's content, or the node's refusal. A failed store affects only the sections that need it.
 * @template T
 * @param {() => Promise<T>} content
 */
export const orFailure = (content) => content().catch((error) => {
  if (error instanceof Refused && error.status !== 401) return el("p", {}, failure(error));
  throw error;
});

/** @param {unknown} error */
export function failure(error) {
  if (error instanceof Refused) return el("span", { class: "bad" }, peerText(withNames(error.message)), " (", code(error.code), ")");
  const text = error instanceof Unanswered ? "The node did not respond. The action may or may not have taken effect." : String(error);
  return el("span", { class: "bad" }, text);
}

/** @param {string} text */
export async function copy(text) {
  try {
    await navigator.clipboard.writeText(text);
    return "Copied.";
  } catch {
    return ["The browser denied clipboard access. Copy this instead: ", code(text)];
  }
}

/**
 * Shows the modal dialog until it closes, and then returns the focus to where it was.
 * @param {string} title
 * @param {unknown[]} content
 */
async function modal(title, ...content) {
  const dialog = /** @type {HTMLDialogElement} */ (byId("dialog"));
  dialog.replaceChildren(el("div", { class: "stacked" }, el("h2", { id: "dialog-title" }, title), content));
  const opener = /** @type {HTMLElement} */ (document.activeElement);
  const section = opener.closest("section");
  dialog.showModal();
  await new Promise((closed) => dialog.addEventListener("close", closed, { once: true }));
  if (opener.isConnected || !section) return;
  // Its list was redrawn meanwhile.
  const { action, argument } = opener.dataset;
  const same = [...section.querySelectorAll("button")].find(({ dataset }) => dataset.action === action && dataset.argument === argument);
  (same ?? section.querySelector("h2"))?.focus({ preventScroll: true });
}

const close = () => /** @type {HTMLDialogElement} */ (byId("dialog")).close();

/** @param {string} label */
function closeButton(label) {
  const closer = el("button", { type: "button" }, label);
  closer.addEventListener("click", close);
  return closer;
}

/**
 * Asks for confirmation or for some fields, and submits them. After a failure the dialog stays open with its input.
 * @template T
 * @param {{ title: string, text?: unknown, verb: string, fields?: Field[] }} question
 * @param {(values: Record<string, string>) => Promise<T>} submit
 * @returns {Promise<T | undefined>} nothing if the user cancels
 */
export async function prompt({ title, text, verb, fields = [] }, submit) {
  const problem = el("p", { class: "result", role: "alert" });
  const inputs = fields.map(({ name, label, value, list, optional }) => el("label", {}, label,
    el("input", { name, value, list, required: !optional && "", autocomplete: "off", autocapitalize: "none", spellcheck: "false" })));
  const form = /** @type {HTMLFormElement} */ (el("form", { class: "stacked" }, inputs, problem,
    el("p", { class: "buttons" }, el("button", { type: "submit", class: "primary" }, verb), closeButton("Cancel"))));
  /** @type {Promise<T | undefined> | undefined} */
  let result;
  let busy = false;
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    if (busy) return;
    busy = true;
    problem.replaceChildren("Working…");
    result = submit(valuesOf(form)).then((value) => {
      close();
      return value;
    }, (error) => {
      problem.replaceChildren(failure(error));
      return undefined;
    }).finally(() => { busy = false; });
  });
  await modal(title, text !== undefined && el("p", {}, text), form);
  return result;
}

/**
 * Shows `content` with a button for each choice, and returns the one that was pressed.
 * @type {(title: string, content: unknown, choices: (string | false)[]) => Promise<string | undefined>}
 */
export async function choose(title, content, choices) {
  let chosen;
  const buttons = choices.filter((it) => it !== false).map((choice) => {
    const closer = closeButton(choice);
    closer.addEventListener("click", () => { chosen = choice; });
    return closer;
  });
  await modal(title, content, el("p", { class: "buttons" }, buttons, closeButton("Close")));
  return chosen;
}

/** @param {HTMLFormElement} form */
export function valuesOf(form) {
  /** @type {Record<string, string>} */
  const values = {};
  new FormData(form).forEach((value, name) => { values[name] = String(value); });
  return values;
}

/**
 * Shows a ticket in the command that uses it, with buttons that copy either.
 * @param {string} title
 * @param {unknown} text how to use it
 * @param {{ ticket: string, command: string }} use
 * @param {unknown} [warning]
 */
export async function showTicket(title, text, { ticket, command }, warning) {
  const result = el("p", { class: "result", role: "status" });
  /** @type {(label: string, content: string, isPrimary: boolean) => HTMLElement} */
  const copier = (label, content, isPrimary) => {
    const made = el("button", { type: "button", class: isPrimary && "primary" }, label);
    made.addEventListener("click", async () => result.replaceChildren(el("span", {}, await copy(content))));
    return made;
  };
  await modal(title, el("p", {}, text), el("code", { id: "ticket" }, command), Boolean(warning) && el("p", { class: "warning" }, warning),
    el("p", { class: "buttons" }, copier("Copy command", command, true), copier("Copy ticket", ticket, false), closeButton("Close")), result);
}
