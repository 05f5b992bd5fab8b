import { EventEmitter } from 'node:events';
import type { ConnectOptions, ProjectOptions, Store } from './index.js';

type Source =
  /** An existing store from connect(). disconnect() leaves it open. */
  | { store: Store; connection?: undefined }
  /** Options for a store that is opened on first use and closed by disconnect(). */
  | { connection: ConnectOptions; store?: undefined };

export type KeyvInvokeOptions = Source &
  Pick<ProjectOptions, 'consistency' | 'timeout' | 'create'> & {
    /** Whether Keyv namespaces map to key prefixes in one project (the default) or to projects. */
    namespaces?: 'prefixes' | 'projects';
    /** The project to use when namespaces are prefixes. Default: 'default'. */
    project?: string;
    token?: string;
    /** The token of a project. */
    tokens?: (project: string) => string | undefined | Promise<string | undefined>;
    /** The storage format: 'keyv' (default) is Keyv's serialization, and 'kv' is that of kv.set(), used by createKeyv(). */
    format?: 'keyv' | 'kv';
  };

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
  disconnect(): Promise<void>;
}

/** Creates a Keyv for the project `namespace` that shares its keys and values with that project's `kv`. */
export function createKeyv(
  options: Source &
    Pick<ProjectOptions, 'consistency' | 'timeout' | 'create'> & {
      namespace: string;
      token?: string;
      tokens?: KeyvInvokeOptions['tokens'];
      /** The Keyv class to use. Defaults to the one from the keyv package. */
      Keyv?: new (options: any) => any;
      [option: string]: unknown;
    },
): any;

export default KeyvInvoke;
