import type { Kv, RichKv } from './index.js';

export { KvError } from './index.js';

export interface MemoryKvOptions {
  /** The project name. Default: 'default'. */
  name?: string;
  /** The maximum size of keys and values in bytes. Default: 1 GiB. */
  quota?: number;
  /** Returns Unix time in milliseconds. The default is Date.now(), which respects fake timers. */
  now?: () => number;
  /** The value encoding, as in store.project(). */
  values?: 'json' | 'rich';
}

export interface MemoryKv extends Kv {
  /** Advances the clock that determines when keys expire. */
  advance(ms: number): void;
}

export type RichMemoryKv = RichKv & Pick<MemoryKv, 'advance'>;

/** A `kv` in memory, for tests: results, errors, limits and times to live are those of a cluster. */
export function createMemoryKv(options: MemoryKvOptions & { values: 'rich' }): RichMemoryKv;
export function createMemoryKv(options?: MemoryKvOptions): MemoryKv;
