import type { ConnectOptions, Store } from './index.js';

export { KvError } from './index.js';
export type { Kv, RichKv, Store } from './index.js';

export interface FetchOptions
  extends Pick<ConnectOptions, 'user' | 'secret' | 'timeout' | 'maxRequests' | 'maxBytes' | 'maxReply' | 'exactlyOnce'> {
  /** The HTTP URLs of nodes or load balancers, such as https://kv1:7301. They are tried in this order. */
  nodes: readonly string[] | string;
  /** How long a node may stay silent before a call is retried on the next one. Default: 2000 ms. */
  stallTimeout?: number;
  /** Replaces the global fetch(), for example to trust a private CA. It must honour `init.signal` and must not retry. */
  fetch?: (url: string, init: any) => Promise<any>;
}

/** Resolves to a store that uses HTTP, once a node has answered. */
export function connect(options: FetchOptions | FetchOptions['nodes']): Promise<Store>;

/** Returns the same store at once, without sending a request. */
export function createStore(options: FetchOptions | FetchOptions['nodes']): Store;
