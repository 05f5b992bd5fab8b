import type {} from './index.js'; // declares Symbol.asyncDispose

export interface LocalOptions {
  /** Sets server configuration keys, such as `{ max_value: '1MiB' }`. `invoke-kvd --help-config` lists them. */
  config?: Record<string, string | number>;
  /** Runs the `invoke-kvd` at this path instead of the bundled one. */
  server?: string;
  /** startLocal() rejects if the server is not ready after this many milliseconds. The default is 30,000. */
  timeout?: number;
}

/** A local cluster has one node, which stops when this process exits. */
export interface LocalCluster {
  /** Pass these addresses to `connect()`. */
  readonly nodes: string[];
  /** Stops the server, and resolves when its data has been deleted. */
  stop(): Promise<void>;
  [Symbol.asyncDispose](): Promise<void>;
}

/** Starts a server for tests, on a free port and with its data in a temporary folder. */
export function startLocal(options?: LocalOptions): Promise<LocalCluster>;
