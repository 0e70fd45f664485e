/** Runs the `overlane` program on a home: single commands, and a daemon that ends with this process. */
export class Home {
    /**
     * @param {string | undefined} path
     * @param {string} [program]
     */
    constructor(path: string | undefined, program?: string);
    /** Whether `start` created the account. */
    created: boolean;
    /** @type {Promise<unknown> | undefined} Resolves when the daemon that `start` ran has exited. */
    exited: Promise<unknown> | undefined;
    /** @type {string} */
    path: string;
    /** @returns {string} */
    socket(): string;
    /**
     * @param {string[]} command
     * @param {{ input?: string, signal?: AbortSignal }} [options]
     * @returns {Promise<any>}
     */
    run(command: string[], { input, signal }?: {
        input?: string;
        signal?: AbortSignal;
    }): Promise<any>;
    /**
     * Creates the account if need be, and resolves when the daemon serves its API.
     * @param {OpenOptions} options
     */
    start({ listen, private: isPrivate, settings }: OpenOptions): Promise<void>;
    close(): Promise<void>;
    #private;
}
import type { OpenOptions } from "./records.js";
