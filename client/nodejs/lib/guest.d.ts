import type { Channel, Port } from './host.js';
import type { Kv, RichKv } from './index.js';

export { KvError } from './index.js';

export interface GuestOptions {
  /** Limits the wait for the host's serveKv() to answer, in milliseconds. The default is 30,000. */
  timeout?: number;
  /** Selects how set() encodes values. The default is the `values` option of the host's kv. */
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
}

export interface GuestKv extends Kv {
  /** Ends the session: pending calls fail, and the host releases the guest's locks and watches. */
  close(): void;
  /**
   * Resolves to 0 when every call made so far has succeeded or failed, including those that wait for `maxCalls` or
   * take several requests. After 30 seconds, or after the timeout of the host's kv if that is longer, it resolves to
   * the number of those calls that are still running. It does not wait for lock() or take() with a `wait` above 0.
   *
   * The result is a number. Its type is `any` so that the promise can still be used as a `Promise<void>`.
   */
  drain(): Promise<any>;
}

/** Resolves to the `kv` that a host serves on the other end of the channel. */
export function connectGuest(channel: Port, options?: GuestOptions & { values?: 'json' }): Promise<GuestKv>;
export function connectGuest(channel: Channel, options: GuestOptions & { values: 'rich' }): Promise<RichKv & Pick<GuestKv, 'close' | 'drain'>>;
export function connectGuest(channel: Channel, options?: GuestOptions): Promise<GuestKv>;
