// Types of the nodes.mjs exports that type-checked modules use.
export class Daemon {
  constructor(name: string, port?: number);
  home: string;
  did: string;
  process: { stop(): Promise<void>; kill(): Promise<void> };
  init(): Promise<this>;
  run(...options: string[]): Promise<this>;
  overlane(...args: string[]): Promise<any[]>;
  dashboard(): Promise<string>;
  send(to: { did: string }, text: string, ...more: string[]): Promise<unknown>;
}
