// Checks option objects.

/**
 * Throws on an unknown option, because a misspelt one would silently lose its effect.
 * @param {string} method
 * @param {object | undefined} unknown What remains after the method has taken its options.
 * @param {string[]} [known] The options that it has left in there.
 */
export function refuseUnknown(method, unknown, known = []) {
  for (const [name, value] of Object.entries(unknown ?? {})) {
    if (value !== undefined && !known.includes(name)) throw new TypeError(`${method}() has no option "${name}"; its types list the options`);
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
