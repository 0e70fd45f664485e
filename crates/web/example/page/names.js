// Display names. A team's owner publishes them. Elsewhere anyone can choose any name, so the page always shows one
// beside its account's short DID.

const NAME_MAX_CHARACTERS = 32;
const POST_VERSION = 1;

/**
 * Removes control and direction characters, which could disguise the text around a name.
 * @param {unknown} name
 */
export function cleanName(name) {
  const visible = typeof name === "string" ? name.replace(/[\p{Cc}\p{Cf}]/gu, "").trim() : "";
  return [...visible].slice(0, NAME_MAX_CHARACTERS).join("");
}

/** @param {string} did */
const nameKey = (did) => `overlane-chat/name/${did}`;

/** @type {Map<string, string>} The team's names, by DID. */
export const publishedNames = new Map();

/**
 * The name that this node sends along. A member with a published name needs none.
 * @param {string} did This node's.
 */
export const ownName = (did) => (publishedNames.has(did) ? "" : localStorage.getItem(nameKey(did)) ?? "");

/** @type {(did: string, name: string) => void} */
export const saveOwnName = (did, name) => localStorage.setItem(nameKey(did), cleanName(name));

/**
 * A message carries its sender's name in a header. A post has none, so its body does.
 * @type {(name: string, text: string) => string}
 */
export const encodePost = (name, text) => (name ? JSON.stringify({ chat: POST_VERSION, name, text }) : text);

/**
 * @param {string} body
 * @returns {{ name: string, content: string }}
 */
export function decodePost(body) {
  try {
    const { chat, name, text } = JSON.parse(body);
    if (chat === POST_VERSION && typeof text === "string") return { name: cleanName(name), content: text };
  } catch {
    // It is plain text, as from `overlane group post`.
  }
  return { name: "", content: body };
}
