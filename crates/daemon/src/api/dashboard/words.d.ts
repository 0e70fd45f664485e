// Types of the words.js functions that type-checked modules use.
export function number(value: number): string;
export function count(value: number, one: string, many: string): string;
export function did(text: string): HTMLElement;
export function bytes(value: number): string;
export function duration(ms: number): string;
