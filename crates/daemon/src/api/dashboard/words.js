// Numbers and names in words.
import { code, el } from "./dom.js";

const plain = new Intl.NumberFormat("en");

export const number = (value) => plain.format(value);

export const count = (value, one, many) => `${number(value)} ${value === 1 ? one : many}`;

let names = new Map();
let contactNames = new Map();
let own = "";

export const isOwn = (text) => text === own;

export function setNames({ contacts, published = {} }, ownDid) {
  own = ownDid;
  contactNames = new Map(contacts.filter((it) => it.name !== null).map((it) => [it.did, it.name]));
  names = new Map([...Object.entries(published), ...contactNames]);
  names.delete(own);
}

export const isContact = (text) => contactNames.has(text);

export const allNames = () => [...names.values()];

export const nameOf = (text) => names.get(text);

export const label = (text) => (isOwn(text) ? "this node" : names.get(text) ?? short(text));

// A contact's name, a published name, or the first digits of a DID. The tooltip has the whole DID.
export const did = (text) => (names.has(text) || isOwn(text) ? el("bdi", { class: "name", title: text }, label(text))
  : el("code", { class: "did", title: text }, short(text)));

// A sentence from the node, with a name for each DID that has one.
export const withNames = (text) => text.replace(/\b[0-9a-f]{40}\b/g, (it) => (isOwn(it) ? "this node" : names.get(it) ?? it));

// How a terminal selects this node. The tab keeps it, for advice about a node that has stopped.
const PROGRAM = "overlane-command";

export const setProgram = (text) => sessionStorage.setItem(PROGRAM, text);

// A command for this node, which can be pasted.
export const command = (words) => code(`${sessionStorage.getItem(PROGRAM) ?? "overlane"} ${words}`);

export const short = (text) => text.slice(0, 8);

export function bytes(value) {
  if (value < 1024) return `${value} B`;
  const units = ["KiB", "MiB", "GiB", "TiB"];
  let at = -1;
  do { value /= 1024; at += 1; } while (value >= 1024 && at < units.length - 1);
  return `${value.toFixed(value < 10 ? 1 : 0)} ${units[at]}`;
}

export function duration(ms) {
  const seconds = Math.floor(ms / 1000);
  if (seconds < 60) return `${seconds} s`;
  const minutes = Math.floor(seconds / 60);
  if (minutes < 60) return `${minutes} min`;
  const hours = Math.floor(minutes / 60);
  return hours < 48 ? `${hours} h ${minutes % 60} min` : `${Math.floor(hours / 24)} days`;
}

// The time of day, with the date if that is another one.
export function clock(ms) {
  const at = new Date(ms);
  const time = at.toLocaleTimeString("en-GB");
  const words = at.toDateString() === new Date().toDateString() ? time : `${at.toLocaleDateString("en-CA")} ${time}`;
  return el("time", { datetime: at.toISOString() }, words);
}

export const percent = (part) => `${Math.floor(part * 100)} %`;

export const mib = (limit, unit) => (unit === "bytes" ? bytes(limit) : number(limit));
