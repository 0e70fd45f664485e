// Compares the options of the tabs that share a node.

/** @import { NodeOptions } from "../records.js" */

const DEFAULTS = {
  webSocket: "fallback", iceServers: [], relayOnly: false, outboxBytes: 128 << 20, queueBytes: 128 << 20, retryMs: 1000,
};

/**
 * The options that can differ among tabs, with their defaults, in a form that can pass between tabs.
 * @param {NodeOptions} options
 * @returns {NodeOptions}
 */
export const settingsOf = (options) => ({
  ...Object.fromEntries(Object.entries(DEFAULTS).map(([name, value]) => [name, Reflect.get(options, name) ?? value])),
  iceServers: (options.iceServers ?? []).map(({ urls, username, credential }) => (
    { urls: [urls].flat(), username, credential }
  )),
});

/**
 * Names the settings that differ. Their values can hold credentials.
 * @param {NodeOptions} wanted
 * @param {NodeOptions} inForce
 */
export const differences = (wanted, inForce) => Object.keys(DEFAULTS)
  .filter((name) => JSON.stringify(Reflect.get(wanted, name)) !== JSON.stringify(Reflect.get(inForce, name)));
