/**
 * Attaches to a home's daemon, or starts one that ends with `close` or with this process.
 * @param {string} [path] The home directory. The default is that of the `overlane` program.
 * @param {OpenOptions} [options]
 * @returns {Promise<OverlaneNode>}
 */
export function open(path?: string, options?: OpenOptions): Promise<OverlaneNode>;
export type Abortable = import("../records.js").Abortable;
export type Body = import("../records.js").Body;
export type Fault = import("../records.js").Fault;
export type NackOptions = import("../records.js").NackOptions;
export type ReceiveOptions = import("../records.js").ReceiveOptions;
export type Reply = import("../records.js").Reply;
export type RequestOptions = import("../records.js").RequestOptions;
export type Selection = import("../records.js").Selection;
export type SendOptions = import("../records.js").SendOptions;
export type SendState = import("../records.js").SendState;
export type SendStatus = import("../records.js").SendStatus;
export type Usage = import("../records.js").Usage;
export type BatchMessage = import("./records.js").BatchMessage;
export type Contact = import("./records.js").Contact;
export type InviteOptions = import("./records.js").InviteOptions;
export type Message = import("./records.js").Message;
export type MessageInfo = import("./records.js").MessageInfo;
export type OpenOptions = import("./records.js").OpenOptions;
import { OverlaneNode } from "./node.js";
import { OverlaneError } from "../errors.js";
export { OverlaneError, OverlaneNode };
