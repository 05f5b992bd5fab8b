import type {} from './index.js'; // declares Symbol.asyncDispose

/** Options of {@link startLocal}. */
export interface LocalOptions {
  /** Keys of the server's configuration (`invoke-kvd --help-config`), such as `{ max_value: '1MiB' }`. */
  config?: Record<string, string | number>;
  /** The path of an `invoke-kvd` to run instead of the bundled one. */
  server?: string;
  /** The startup timeout in milliseconds. Default: 30000. */
  timeout?: number;
}

/** A single-node cluster that stops when this process exits. */
export interface LocalCluster {
  /** The addresses to pass to `connect()`. */
  readonly nodes: string[];
  /** Stops the server, and resolves when its data has been deleted. */
  stop(): Promise<void>;
  [Symbol.asyncDispose](): Promise<void>;
}

/** Starts a server for tests, on a free port and with its data in a temporary folder. */
export function startLocal(options?: LocalOptions): Promise<LocalCluster>;
