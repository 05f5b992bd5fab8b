// Compiled, never run: programs in the style of earlier releases, whose types took all of this.
import { connect, type CallOptions, type Kv, type SetOptions, type Storable, type Store } from 'invoke-kv';
import { KeyvInvoke } from 'invoke-kv/keyv';
import { createMemoryKv } from 'invoke-kv/memory';

declare const kv: Kv;
declare const maybe: string | undefined;
declare const bytes: Uint8Array;
declare const body: unknown;
declare const anything: any;

interface User {
  name: string;
  seen?: Date;
}

type Outcome = { kind: 'ok'; at: Date } | { kind: 'failed'; why: string };

// --- wrappers ---------------------------------------------------------------------------------------------

export async function save<T>(key: string, value: T): Promise<void> {
  await kv.set(key, value);
}

export const saveAll = <T extends object>(values: Record<string, T>): Promise<void[]> =>
  Promise.all(Object.entries(values).map(([key, value]) => kv.set(key, value, 60000)));

export class Cache<T> {
  constructor(private readonly store: Kv) {}

  put(key: string, value: T): Promise<void> {
    return this.store.set(key, value, 1000);
  }

  add(key: string, value: T): Promise<boolean> {
    return this.store.set(key, value, null, { ifMissing: true });
  }

  async take(key: string, make: () => Promise<T>): Promise<T> {
    const found = await this.store.get<T>(key);
    if (found !== null) {
      return found;
    }
    const made = await make();
    await this.put(key, made);
    return made;
  }
}

export async function swap<T>(key: string, version: number, value: T): Promise<boolean> {
  return kv.cas(key, version, value);
}

export async function put(key: string, value: unknown, options?: SetOptions): Promise<void> {
  await kv.set(key, value, null, options);
  await kv.setText(key, String(value), 1000, options);
  return kv.set(key, value, undefined, options);
}

export function withTimeout(timeout: number): (key: string, options?: CallOptions) => Promise<any> {
  return (key, options) => kv.get(key, { timeout, ...options });
}

export const setter: (key: string, value: unknown, ttl?: number | null) => Promise<void> = kv.set;
export const question: Parameters<Kv['get']> = ['key', { timeout: 5 }];
export const words: Parameters<Kv['set']> = ['key', body, null, { ifExists: true }];
export const fake: Pick<Kv, 'get' | 'set'> = {
  get: async () => null,
  set: async (key: string, value: unknown): Promise<any> => void [key, value],
};
export const typedFake: Pick<Kv, 'get'> = { get: (key: string, options?: CallOptions) => kv.get(key, options) };

// --- values -----------------------------------------------------------------------------------------------

export async function values(user: User, outcome: Outcome): Promise<void> {
  await kv.set('a', maybe);
  await kv.set('a', undefined);
  await kv.set('b', bytes);
  await kv.set('b', Buffer.from('x'), 1000);
  await kv.set('c', new Map([['a', 1]]), null, { ifMissing: true });
  await kv.set('c', kv.get('d'));
  await kv.set('d', 10n);
  await kv.set('d', () => 1);
  await kv.set('e', user.seen);
  await kv.set('e', [user, outcome, maybe]);
  await kv.set<User>('f', user);
  await kv.set('f', body);
  await kv.set('f', anything);
  await kv.cas('g', 0, maybe, 1000);
  await kv.cas<User>('g', 0, user);
  const kept: Storable = Buffer.from('x');
  await kv.set('h', kept);
}

// --- changes ----------------------------------------------------------------------------------------------

export async function changes(): Promise<void> {
  const other: Storable = await kv.update<User>('u', (old) => ({ was: old?.name ?? '' }));
  const both: number = await kv.update<User, number>('u', (old) => old?.name.length ?? 0);
  const inferred: { items: number } = await kv.update('cart', async (cart) => ({ ...cart, items: 1 }), 60000);
  const list = await kv.update('list', (items: string[] | null) => [...(items ?? []), 'x']);
  list.map((item) => item.length);
  void [other, both, inferred];
}

// --- the rest ---------------------------------------------------------------------------------------------

export class Sub extends KeyvInvoke {
  async *iterator(namespace?: string): AsyncGenerator<[string, any], void> {
    yield* super.iterator(namespace);
  }
}

export async function start(): Promise<Store> {
  const store = await connect({ nodes: ['127.0.0.1:7101', '127.0.0.1:7102'] });
  const functions: Kv[] = [store.project('p', { token: null }), createMemoryKv()];
  const [first] = functions;
  const { get, set } = first;
  await Promise.all(['a', 'b'].map((key) => set(key, 1)));
  const all: any[] = await Promise.all(['a', 'b'].map(get));
  void all;
  return store;
}
