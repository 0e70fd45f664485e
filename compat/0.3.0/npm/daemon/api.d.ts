export function isGone(error: unknown): boolean;
export function duration(ms: number | undefined): string | undefined;
/** Calls the daemon's HTTP API, and reports every failure as an `OverlaneError`. */
export class Api {
    /**
     * @param {string} name The home or the URL, for error messages.
     * @param {{ socket?: () => string, url?: string }} address
     * @param {string | undefined} token
     */
    constructor(name: string, address: {
        socket?: () => string;
        url?: string;
    }, token: string | undefined);
    /**
     * Resolves to a successful response, whose body is unread.
     * @param {string} method
     * @param {string} path
     * @param {Call} [call]
     * @returns {Promise<AsyncIterable<Uint8Array> & { destroy(): void }>}
     */
    stream(method: string, path: string, { query, body, json: document, key, headers, signal }?: Call): Promise<AsyncIterable<Uint8Array> & {
        destroy(): void;
    }>;
    /**
     * @param {string} method
     * @param {string} path
     * @param {Call} [call]
     * @returns {Promise<any>}
     */
    call(method: string, path: string, call?: Call): Promise<any>;
    close(): void;
    #private;
}
export type Call = {
    query?: Record<string, string | number | boolean | undefined> | undefined;
    body?: string | Uint8Array<ArrayBufferLike> | undefined;
    json?: object | undefined;
    key?: string | undefined;
    /**
     * A message's headers.
     */
    headers?: Record<string, string> | undefined;
    signal?: AbortSignal | undefined;
};
