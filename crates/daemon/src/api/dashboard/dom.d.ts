// Types of the dom.js functions that type-checked modules use.
export function el(name: string, attributes: Record<string, unknown>, ...children: unknown[]): HTMLElement;
export function svg(name: string, attributes: Record<string, unknown>, ...children: unknown[]): SVGElement;
export function show(id: string, ...children: unknown[]): void;
export function table(name: string, heads: string[], rows: unknown[][]): HTMLElement;
export function empty(...children: unknown[]): HTMLElement;
export function code(text: string): HTMLElement;
export function byId(id: string): HTMLElement;
