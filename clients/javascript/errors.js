/** @import { Fault } from "./records.js" */

/** An error of the node, with the same code that the daemon would report. */
export class OverlaneError extends Error {
  /**
   * @param {string} code
   * @param {Fault} fault
   * @param {string} message
   */
  constructor(code, fault, message) {
    super(message);
    this.name = "OverlaneError";
    /** A stable `area/reason` code. `overlane explain CODE` describes it. */
    this.code = code;
    /** The category, which says who must act. */
    this.fault = fault;
  }
}

/**
 * @param {unknown} error
 * @param {string[]} codes
 */
export const hasCode = (error, ...codes) => error instanceof OverlaneError && codes.includes(error.code);

export const closedError = () => new OverlaneError("node/closed", "usage", "the node is closed: open it again");

/**
 * Converts an error from wasm to an `OverlaneError`. Returns any other value, such as an abort reason, unchanged.
 * @template T
 * @param {T} error
 * @returns {T | OverlaneError}
 */
export function convert(error) {
  if (!(error instanceof Error && "code" in error && "fault" in error) || error instanceof OverlaneError) return error;
  return new OverlaneError(String(error.code), /** @type {Fault} */ (error.fault), error.message);
}

/**
 * Makes a call into wasm at once, and converts its error.
 * @template T
 * @param {() => T | Promise<T>} operation
 * @returns {Promise<T>}
 */
export async function call(operation) {
  try {
    return await operation();
  } catch (error) {
    throw convert(error);
  }
}

/**
 * Resolves to undefined if the node is closed during the operation, which ends an iterator without an error.
 * @template T
 * @param {() => Promise<T>} operation
 * @returns {Promise<T | undefined>}
 */
export async function callUnlessClosed(operation) {
  try {
    return await call(operation);
  } catch (error) {
    if (hasCode(error, "node/closed")) return undefined;
    throw error;
  }
}
