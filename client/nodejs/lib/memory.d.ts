import type { Kv, RichKv } from './index.js';

export { KvError } from './index.js';

export interface MemoryKvOptions {
  /** The project's; default: 'default'. */
  name?: string;
  /** Bytes that keys and values may have; default: 1 GiB. */
  quota?: number;
  /** Milliseconds of Unix time; default: Date.now(), also a fake one. */
  now?: () => number;
  /** As that of a project. */
  values?: 'json' | 'rich';
}

export interface MemoryKv extends Kv {
  /** Lets so many milliseconds pass for its keys. */
  advance(ms: number): void;
}

export type RichMemoryKv = RichKv & Pick<MemoryKv, 'advance'>;

/** A `kv` in memory, for tests: results, errors, limits and times to live are those of a cluster. */
export function createMemoryKv(options: MemoryKvOptions & { values: 'rich' }): RichMemoryKv;
export function createMemoryKv(options?: MemoryKvOptions): MemoryKv;
