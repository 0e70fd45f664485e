// Buttons, dialogs and error texts for the overview.
import { Refused, Unanswered } from "./ask.js";
import { byId, code, el } from "./dom.js";

/** @typedef {{ name: string, label: string, value?: string, list?: string }} Field */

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

/** @param {unknown} error */
export function failure(error) {
  if (error instanceof Refused) return el("span", { class: "bad" }, peerText(error.message), " (", code(error.code), ")");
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
 * Shows the modal dialog until it closes. The browser then returns the focus to where it was.
 * @param {string} title
 * @param {unknown[]} content
 * @returns {Promise<unknown>}
 */
function modal(title, ...content) {
  const dialog = /** @type {HTMLDialogElement} */ (byId("dialog"));
  dialog.replaceChildren(el("div", { class: "stacked" }, el("h2", { id: "dialog-title" }, title), content));
  dialog.showModal();
  return new Promise((closed) => dialog.addEventListener("close", closed, { once: true }));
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
  const inputs = fields.map(({ name, label, value, list }) => el("label", {}, label,
    el("input", { name, value, list, required: "", autocomplete: "off", autocapitalize: "none", spellcheck: "false" })));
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

/** @param {HTMLFormElement} form */
export function valuesOf(form) {
  /** @type {Record<string, string>} */
  const values = {};
  new FormData(form).forEach((value, name) => { values[name] = String(value); });
  return values;
}

/**
 * Shows a ticket, with a button that copies it.
 * @param {string} title
 * @param {unknown} text how to use it
 * @param {string} ticket
 */
export async function showTicket(title, text, ticket) {
  const result = el("p", { class: "result", role: "status" });
  const copier = el("button", { type: "button", class: "primary" }, "Copy ticket");
  copier.addEventListener("click", async () => result.replaceChildren(el("span", {}, await copy(ticket))));
  await modal(title, el("p", {}, text), el("code", { id: "ticket" }, ticket),
    el("p", { class: "buttons" }, copier, closeButton("Close")), result);
}
