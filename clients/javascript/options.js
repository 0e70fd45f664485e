// Checks option objects. An unknown option is only a warning, because programs pass objects with fields of their own.

const WARNINGS_MAX = 100;
/** @type {Set<string>} */
const warned = new Set();
const inNode = Boolean(globalThis.process?.versions?.node);

/**
 * @param {string} code
 * @param {string} warning
 */
export function warnOnce(code, warning) {
  if (warned.has(warning) || warned.size >= WARNINGS_MAX) return;
  warned.add(warning);
  if (inNode) process.emitWarning(warning, { type: "OverlaneWarning", code });
  else console.warn(`overlane: ${warning}`);
}

/**
 * Warns once of each option.
 * @param {string} method
 * @param {object | undefined} unknown What remains after the method has taken its options.
 * @param {string[]} [known] The options that it has left in there.
 */
export function warnOfUnknown(method, unknown, known = []) {
  for (const [name, value] of Object.entries(unknown ?? {})) {
    if (known.includes(name)) continue;
    const warning = `${method}() ignores the unknown option "${name}"; see ${inNode ? "the Node.js reference" : "its types"} for its options`;
    if (value !== undefined) warnOnce("OVERLANE_UNKNOWN_OPTION", warning);
  }
}

/**
 * @param {string} name
 * @param {number | undefined} value
 * @param {number} least
 * @param {number} most
 */
export function requireInteger(name, value, least, most) {
  if (value === undefined || (Number.isInteger(value) && value >= least && value <= most)) return;
  throw new RangeError(`${name} must be an integer from ${least} to ${most}, not the ${typeof value} ${value}`);
}

/**
 * The idempotency key. `id` is the command line's name for it.
 * @param {string | undefined} key
 * @param {string | undefined} id
 */
export const keyOf = (key, id) => (key === undefined && id != null ? String(id) : key);
