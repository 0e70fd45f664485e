import { setTimeout as sleep } from "node:timers/promises";
import { OverlaneError } from "../errors.js";
import { Api, isGone } from "./api.js";
import { Home } from "./home.js";
import { OverlaneNode } from "./node.js";

export { OverlaneError, OverlaneNode };

/**
 * @typedef {import("../records.js").Abortable} Abortable
 * @typedef {import("../records.js").Body} Body
 * @typedef {import("../records.js").Fault} Fault
 * @typedef {import("../records.js").NackOptions} NackOptions
 * @typedef {import("../records.js").ReceiveOptions} ReceiveOptions
 * @typedef {import("../records.js").Reply} Reply
 * @typedef {import("../records.js").RequestOptions} RequestOptions
 * @typedef {import("../records.js").Selection} Selection
 * @typedef {import("../records.js").SendOptions} SendOptions
 * @typedef {import("../records.js").SendState} SendState
 * @typedef {import("../records.js").SendStatus} SendStatus
 * @typedef {import("../records.js").Usage} Usage
 * @typedef {import("./records.js").BatchMessage} BatchMessage
 * @typedef {import("./records.js").Contact} Contact
 * @typedef {import("./records.js").InviteOptions} InviteOptions
 * @typedef {import("./records.js").Message} Message
 * @typedef {import("./records.js").MessageInfo} MessageInfo
 * @typedef {import("./records.js").OpenOptions} OpenOptions
 */

const HOME_IN_USE_WAIT_MS = 30_000;
const HOME_IN_USE_RETRY_MS = 100;

/**
 * @param {unknown} error
 * @param {string[]} codes
 */
const hasCode = (error, ...codes) => error instanceof OverlaneError && codes.includes(error.code);

/**
 * @param {Api} api
 * @param {Home} [home]
 */
async function attach(api, home) {
  const identity = await api.call("GET", "/v1/status").catch((error) => (
    hasCode(error, "app/forbidden") ? { did: "", did_key: "", network: 0 } : Promise.reject(error)
  ));
  return new OverlaneNode(api, home, identity);
}

/**
 * Attaches to a home's daemon, or starts one that ends with `close` or with this process.
 * @param {string} [path] The home directory. The default is that of the `overlane` program.
 * @param {OpenOptions} [options]
 * @returns {Promise<OverlaneNode>}
 */
export async function open(path, options = {}) {
  const { url, token, program } = options;
  if (url && path !== undefined) throw new TypeError("pass either a home or `url`");
  if (url) return attach(new Api(url, { url }, token));
  const home = new Home(path, program), deadline = performance.now() + HOME_IN_USE_WAIT_MS;
  try {
    for (;;) {
      try {
        return await attach(new Api(home.path, { socket: () => home.socket() }, token), home);
      } catch (error) {
        if (!isGone(error) || hasCode(error, "api/standby") || options.start === false || home.exited) throw error;
      }
      await home.start(options).catch((error) => {
        // Another process has the home, such as a daemon that is starting or stopping.
        if (!hasCode(error, "home/in_use", "home/already_initialised") || performance.now() > deadline) throw error;
        return sleep(HOME_IN_USE_RETRY_MS);
      });
    }
  } catch (error) {
    await home.close();
    throw error;
  }
}
