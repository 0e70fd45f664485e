/** @import { ReceiveOptions } from "../records.js" */
/** @import { Api } from "./api.js" */
/** A consumer on the daemon. Its untimed leases last until `close`. */
export class Consumer {
    /** @param {Api} api */
    constructor(api: Api);
    /** @param {ReceiveOptions} options */
    open({ from, namespace, unordered, leaseMs }: ReceiveOptions): Promise<void>;
    /**
     * Resolves to the next message as the daemon describes it, or to undefined after `close`.
     * @param {{ max: number, max_unacked?: number }} limits
     * @param {AbortSignal | undefined} signal
     * @returns {Promise<any>}
     */
    next(limits: {
        max: number;
        max_unacked?: number;
    }, signal: AbortSignal | undefined): Promise<any>;
    /**
     * Returns the prefetched messages to the queue, and counts no attempt. Nothing more is leased until then.
     * @param {Promise<unknown>} [after]
     * @returns {Promise<unknown>}
     */
    giveBack(after?: Promise<unknown>): Promise<unknown>;
    close(): Promise<void>;
    #private;
}
import type { ReceiveOptions } from "../records.js";
import type { Api } from "./api.js";
