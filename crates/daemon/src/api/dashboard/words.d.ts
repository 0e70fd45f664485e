// Types of the words.js functions that type-checked modules use.
export function number(value: number): string;
export function count(value: number, one: string, many: string): string;
export function did(text: string): HTMLElement;
export function bytes(value: number): string;
export function duration(ms: number): string;
export function clock(ms: number): HTMLElement;
export function setNames(
  report: { contacts: { did: string, name: string | null }[], published?: Record<string, string> }, ownDid: string,
): void;
export function isContact(did: string): boolean;
export function allNames(): string[];
export function isOwn(did: string): boolean;
export function nameOf(did: string): string | undefined;
export function label(did: string): string;
export function short(did: string): string;
export function withNames(text: string): string;
export function command(words: string): HTMLElement;
