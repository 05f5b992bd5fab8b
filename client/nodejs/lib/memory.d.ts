import type { Kv, RichKv } from './index.js';

export { KvError } from './index.js';

export interface MemoryKvOptions {
  /** Sets the project name that `kv.name` and error messages show. The default is 'default'. */
  name?: string;
  /** Limits the total bytes of all keys and values; writes beyond it fail with QUOTA. The default is 1 GiB. */
  quota?: number;
  /** Returns Unix time in milliseconds. The default is Date.now(), which respects fake timers. */
  now?: () => number;
  /** Selects how set() encodes values. The default is 'json'; 'rich' preserves types such as Date and Map. */
  values?: 'json' | 'rich';
  /**
   * Makes later calls on a key wait until an earlier call of several steps, such as a stream or getOrSet(), has ended. They
   * fail with TIMEOUT if that takes longer than their timeout. The default is false.
   */
  strictOrder?: boolean;
  /**
   * Makes the methods of the `kv` drop arguments that they have no use for, instead of failing with a TypeError. It is meant for
   * existing programs only, because clear('cache:') then deletes all keys. The default is false.
   */
  ignoreExtraArguments?: boolean;
  /**
   * Keeps the data in this file between runs, in the format of `invoke-kv export --format lines`. A write resolves when it
   * is saved. A missing file is created, and createMemoryKv() throws for a damaged one. Only one `kv` may write to a file.
   */
  file?: string | { readonly protocol: string; readonly href: string };
}

export interface MemoryKv extends Kv {
  /** Advances the clock that determines when keys and leases expire, and when jobs are due. */
  advance(ms: number): void;
}

export type RichMemoryKv = RichKv & Pick<MemoryKv, 'advance'>;

/** Creates an in-memory `kv` for tests, with the same results, errors, limits and expiry as a cluster. */
export function createMemoryKv(options: MemoryKvOptions & { values: 'rich' }): RichMemoryKv;
export function createMemoryKv(options?: MemoryKvOptions): MemoryKv;
