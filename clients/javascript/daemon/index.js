import { OverlaneError } from "../errors.js";
import { requireInteger, refuseUnknown } from "../options.js";
import { TIMER_MAX_MS } from "../worker.js";
import { OverlaneNode } from "./node.js";
import { Session } from "./session.js";

export { ErrorReply, Retry } from "../worker.js";
export { Group, Subscription } from "./groups.js";
export { Table } from "../table.js";
export { RemoteObject, currentCall, released } from "./methods.js";
export { Objects } from "./objects.js";
export { OverlaneError, OverlaneNode };

/**
 * @typedef {import("../records.js").Abortable} Abortable
 * @typedef {import("../records.js").Body} Body
 * @typedef {import("../records.js").ConsumeOptions} ConsumeOptions
 * @typedef {import("../records.js").Consumer} Consumer
 * @typedef {import("../records.js").Fault} Fault
 * @typedef {import("../records.js").GroupLive} GroupLive
 * @typedef {import("../records.js").JoinGroupOptions} JoinGroupOptions
 * @typedef {import("../records.js").Lookup} Lookup
 * @typedef {import("../records.js").TableEntry} TableEntry
 * @typedef {import("../records.js").TableEvent} TableEvent
 * @typedef {import("../records.js").TableListing} TableListing
 * @typedef {import("../records.js").ListenOptions} ListenOptions
 * @typedef {import("../records.js").Live} Live
 * @typedef {import("../records.js").LiveListener} LiveListener
 * @typedef {import("../records.js").LiveMessage} LiveMessage
 * @typedef {import("../records.js").NackOptions} NackOptions
 * @typedef {import("../records.js").Page} Page
 * @typedef {import("../records.js").Post} Post
 * @typedef {import("../records.js").Presence} Presence
 * @typedef {import("../records.js").PresenceChange} PresenceChange
 * @typedef {import("../records.js").ReadAfterOptions} ReadAfterOptions
 * @typedef {import("../records.js").ReadOptions} ReadOptions
 * @typedef {import("../records.js").PublishedName} PublishedName
 * @typedef {import("../records.js").RefusedPost} RefusedPost
 * @typedef {import("../records.js").UnsentPost} UnsentPost
 * @typedef {import("../records.js").Reply} Reply
 * @typedef {import("../records.js").Selection} Selection
 * @typedef {import("../records.js").SendState} SendState
 * @typedef {import("../records.js").SendStatus} SendStatus
 * @typedef {import("../records.js").Usage} Usage
 * @typedef {import("./records.js").BatchMessage} BatchMessage
 * @typedef {import("./records.js").CallOptions} CallOptions
 * @typedef {import("./records.js").Contact} Contact
 * @typedef {import("./records.js").Fetched} Fetched
 * @typedef {import("./records.js").GroupInfo} GroupInfo
 * @typedef {import("./records.js").GroupInviteOptions} GroupInviteOptions
 * @typedef {import("./records.js").Handler} Handler
 * @typedef {import("./records.js").Invitation} Invitation
 * @typedef {import("./records.js").InviteOptions} InviteOptions
 * @typedef {import("./records.js").Member} Member
 * @typedef {import("./records.js").MessageInfo} MessageInfo
 * @typedef {import("./records.js").Message} Message
 * @typedef {import("./records.js").OpenOptions} OpenOptions
 * @typedef {import("./records.js").PostOptions} PostOptions
 * @typedef {import("./records.js").ReceiveOptions} ReceiveOptions
 * @typedef {import("./records.js").RemoteCall} RemoteCall
 * @typedef {import("./records.js").Replacement} Replacement
 * @typedef {import("./records.js").ReplaceOptions} ReplaceOptions
 * @typedef {import("./records.js").RequestOptions} RequestOptions
 * @typedef {import("./records.js").Retention} Retention
 * @typedef {import("./records.js").RetentionOptions} RetentionOptions
 * @typedef {import("./records.js").SendOptions} SendOptions
 * @typedef {import("./records.js").Share} Share
 * @typedef {import("./records.js").ShareStatus} ShareStatus
 * @typedef {import("./records.js").SubscriptionStatus} SubscriptionStatus
 */

/**
 * @template [T=Record<string, (...values: any[]) => any>]
 * @typedef {import("./records.js").Remote<T>} Remote
 */

/**
 * @template {unknown[]} [A=any[]]
 * @template [R=any]
 * @typedef {import("./records.js").RemoteMethod<A, R>} RemoteMethod
 */

/**
 * Attaches to a home's daemon, or starts one that runs until its last client has closed or exited.
 * @param {string} [path] The home directory. The default is that of the `overlane` program.
 * @param {OpenOptions} [options]
 * @returns {Promise<OverlaneNode>}
 */
export async function open(path, options = {}) {
  const { start, listen, open: isOpen, private: isPrivate, team, settings, program, url, token, responseTimeoutMs, ...unknown } = options;
  refuseUnknown("open", unknown);
  requireInteger("responseTimeoutMs", responseTimeoutMs, 1, TIMER_MAX_MS);
  if (url && path !== undefined) throw new TypeError("pass either a home or `url`");
  const session = new Session(path, { start, listen, open: isOpen, private: isPrivate, team, settings, program, url, token, responseTimeoutMs });
  try {
    return new OverlaneNode(session, await session.open());
  } catch (error) {
    await session.close();
    throw error;
  }
}
