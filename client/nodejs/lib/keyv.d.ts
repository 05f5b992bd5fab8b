import { EventEmitter } from 'node:events';
import type { ConnectOptions, ProjectOptions, Store } from './index.js';

type Source =
  /** The adapter uses an existing store from connect(), which disconnect() leaves open. */
  | { store: Store; connection?: undefined }
  /** The adapter connects with these options on first use, and disconnect() closes that connection. */
  | { connection: ConnectOptions; store?: undefined };

export type KeyvInvokeOptions = Source &
  Pick<ProjectOptions, 'consistency' | 'timeout' | 'create'> & {
    /** Maps each Keyv namespace to a key prefix in one project (the default), or to a project of the same name. */
    namespaces?: 'prefixes' | 'projects';
    /** Names the project that holds all keys when namespaces are prefixes. The default is 'default'. */
    project?: string;
    /** Authenticates the adapter for its project. It is ignored if `tokens` is set. */
    token?: string;
    /**
     * Returns the token for a project. It is called for every operation, so cache slow lookups. If it returns
     * undefined, the operation has no token and relies on the store's credential; `token` is not a fallback.
     */
    tokens?: (project: string) => string | undefined | Promise<string | undefined>;
    /**
     * Stores values as Keyv serializes them ('keyv', the default), or as kv.set() does ('kv', used by createKeyv()).
     */
    format?: 'keyv' | 'kv';
  };

/** Stores Keyv's data in invoke-kv. Pass an instance to Keyv as its `store`. */
export class KeyvInvoke extends EventEmitter {
  constructor(options: KeyvInvokeOptions);
  readonly opts: { dialect: string; [name: string]: unknown };
  readonly capabilities: { expires: true };
  namespace?: string;
  get(key: string): Promise<any>;
  getMany(keys: string[]): Promise<any[]>;
  set(key: string, value: any, ttl?: number): Promise<boolean>;
  setMany(entries: { key: string; value: any; ttl?: number; expires?: number }[]): Promise<boolean[]>;
  delete(key: string): Promise<boolean>;
  deleteMany(keys: string[]): Promise<any>;
  has(key: string): Promise<boolean>;
  hasMany(keys: string[]): Promise<boolean[]>;
  clear(): Promise<void>;
  iterator(namespace?: string): AsyncGenerator<[string, any], void>;
  /** Closes the connection if the adapter opened it. A `store` that was passed in stays open. */
  disconnect(): Promise<void>;
}

/** Creates a Keyv for the project `namespace` that shares its keys and values with that project's `kv`. */
export function createKeyv(
  options: Source &
    Pick<ProjectOptions, 'consistency' | 'timeout' | 'create'> & {
      namespace: string;
      token?: string;
      tokens?: KeyvInvokeOptions['tokens'];
      /** Replaces the Keyv class, which by default is loaded from the keyv package. */
      Keyv?: new (options: any) => any;
      [option: string]: unknown;
    },
): any;

export default KeyvInvoke;
