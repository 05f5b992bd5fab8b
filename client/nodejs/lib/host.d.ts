import type { ChildProcess } from 'node:child_process';
import type { Duplex } from 'node:stream';
import type { Kv, KvError, RichKv } from './index.js';

/**
 * A port is a MessagePort, a Worker, or an adapter that delivers messages asynchronously and in order, and emits
 * 'close'.
 */
export interface Port {
  postMessage(message: { invokeKv: string }): void;
  on(event: string, listener: (message: any) => void): unknown;
  off(event: string, listener: (message: any) => void): unknown;
}

/** A stream belongs to the session and is destroyed with it. Other channels can carry other messages and stay open. */
export type Channel = Duplex | Port | ChildProcess | NodeJS.Process;

export interface GuestLimits {
  /**
   * Limits the size of one message in either direction, and of all requests in flight together. The default is 32
   * MiB.
   */
  maxMessageBytes?: number;
  /** Limits the calls in flight; the guest queues further calls. The default is 32. */
  maxCalls?: number;
  /** Limits the open watches; further watches fail. The default is 32. */
  maxWatches?: number;
  /** Limits the locks that the guest holds at once. The default is 256. */
  maxLocks?: number;
}

export interface Session {
  /** Resolves to the reason when the session has ended and the guest's locks and watches are released. */
  readonly closed: Promise<KvError>;
  /** Ends the session: the guest's pending calls fail, and its locks and watches are released. */
  close(): Promise<void>;
}

/** Serves one project's keys to one untrusted guest over a port or an adapter. */
export function serveKv(kv: Kv | RichKv, channel: Port, limits?: GuestLimits): Session;
/** Serves one project's keys to one untrusted guest. */
export function serveKv(kv: Kv | RichKv, channel: Channel, limits?: GuestLimits): Session;
