// Types of the ask.js functions that type-checked modules use.
export class Refused extends Error { status: number; code: string; }
export class Unanswered extends Error {}
export function ask<T>(path: string, token: string, signal: AbortSignal): Promise<T>;
export function call<T>(method: string, path: string, body?: string | object, headers?: Record<string, string>): Promise<T>;
export function download<T>(path: string, progress: (percent: number) => void): Promise<T>;
