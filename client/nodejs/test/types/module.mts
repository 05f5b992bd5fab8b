/// <reference types="invoke-kv/global" />
// Compiled, never run: what the types of the package allow, and what they refuse.
import invokeKv, { connect, createMemoryKv, KvError, type Kv, type Storable, type Watch } from 'invoke-kv';
import { createReadStream } from 'node:fs';
import KeyvDefault, { createKeyv, KeyvInvoke } from 'invoke-kv/keyv';
import { startLocal, type LocalCluster } from 'invoke-kv/local';
import { createMemoryKv as fromMemory, type MemoryKv } from 'invoke-kv/memory';

interface User {
  name: string;
  tags?: string[];
  seen: Date;
}

declare const user: User;
declare const found: User | undefined;
declare const body: unknown;

async function values(kv: Kv): Promise<void> {
  await kv.set('a', user);
  await kv.set('a', [user, undefined]);
  await kv.set('a', { b: 1, c: [null, 'x'], d: undefined } as const);
  await kv.set('a', new Date());
  await kv.set('a', Buffer.from('x'));
  await kv.set('a', body);
  await kv.set('a', null, Infinity);
  await kv.set('a', true, null, { expiresAt: new Date(), timeout: 5 });
  const save = <T extends Storable>(value: T) => kv.set('a', value);
  await save(user);
  // @ts-expect-error
  await kv.set('a');
  // @ts-expect-error a ttl is a number
  await kv.set('a', 1, '1000');
  // @ts-expect-error a key is a string
  await kv.get(1);
}

async function calls(kv: Kv): Promise<void> {
  const name: string | null = await kv.get<string>('name');
  const any = await kv.get('any');
  (await kv.get<string>('name', 'json'))?.toUpperCase();
  // @ts-expect-error
  await kv.get('name', 'text');
  any.whatever;
  const stored: void = await kv.set('a', { b: 1 }, 1000);
  const created: boolean = await kv.set('a', 1, null, { ifMissing: true });
  const deleted: boolean = await kv.delete('a');
  const bytes: Buffer | null = await kv.getBytes('a');
  await kv.setBytes('a', new Uint8Array(1), 1000);
  // @ts-expect-error bytes are no text
  await kv.setBytes('a', 'text');
  const all: any[] = await Promise.all(['a', 'b'].map(kv.get));
  for await (const key of kv.list('x', { limit: 5 })) {
    key.length;
  }
  for await (const [key, value] of kv.list<User>('x', { values: true })) {
    key.length + value.name.length;
  }
  const watch: Watch = kv.watch('x');
  for await (const event of watch) {
    if (event.type === 'change') {
      event.key.length;
    }
  }
  await kv.setMany([['a', 1, 1000]]);
  await kv.setMany({ a: 1 });
  const cached: User = await kv.getOrSet('u', async () => ({ name: 'x', seen: new Date() }), 60000, { timeout: 100 });
  // @ts-expect-error a value instead of a function
  await kv.getOrSet('u', cached);
  const totals: number[] = await Promise.all([kv.count(), ...['a:'].map(kv.count), ...['a:'].map(kv.deletePrefix)]);
  // @ts-expect-error no prefix
  await kv.deletePrefix();
  await Promise.all([kv.incr('n', totals[0], 60000), kv.incr('n', 1n, null, { timeout: 100 }), kv.incr('n', 1, { timeout: 100 })]);
  const sum: number = await kv.update('n', (n: number | null) => (n ?? 0) + 1);
  const changed: User = await kv.update<User>('u', (old) => ({ name: old?.name ?? 'x', seen: new Date() }));
  const counted: number = await kv.update<number>('n', async (n) => (n ?? 0) + 1);
  await kv.update('cart', async (cart) => ({ ...cart, items: 1 }), 60000, { timeout: 100 });
  // @ts-expect-error a function that returns nothing
  await kv.update('cart', (cart) => {
    cart.items = 1;
  });
  void [name, stored, created, deleted, bytes, all, sum, changed, counted];
}

async function richValues(): Promise<void> {
  await using store = await connect('127.0.0.1:7101');
  const kv = store.project('p', { values: 'rich', token: 't' });
  await kv.set('a', new Map([['b', new Set([1n])]]), 1000);
  await kv.set('a', { at: new Date(), left: undefined, bytes: new Uint8Array(1) });
  const created: boolean = await kv.set('a', 10n, null, { ifMissing: true });
  const seen: Set<string> = await kv.update<Set<string>>('seen', (old) => new Set([...(old ?? []), 'x']));
  const anyKv: Kv = kv; // also as the global
  globalThis.kv = kv;
  const memory = createMemoryKv({ values: 'rich' });
  memory.advance(5);
  await memory.set('a', 1n);
  // @ts-expect-error
  store.project('p', { values: 'yaml' });
  store.on('leader', ({ shard, node }) => void [shard + 1, node?.length]).once('disconnect', ({ reason }) => reason.length);
  // @ts-expect-error there is no such event
  store.on('conect', () => {});
  void [created, seen, anyKv];
}

async function steps(kv: Kv): Promise<void> {
  const { ok, versions } = await kv.atomic().check('stock', 412).set('order:7', user, 1000).sum('stock', -1).commit();
  const version: number | undefined = versions.get('stock');
  const result = await kv.atomic().get('a').set('b', 1, null, { keepTtl: true }).commit({ timeout: 5 });
  const why: string = result.ok ? String(result.entries.get('a')?.value) : result.failed;
  for await (const key of kv.list('user:', { start: 'user:1', end: 'user:5', reverse: true, limit: 5 })) {
    key.length;
  }
  await using lock = await kv.lock('report', { ttl: 1000 });
  await kv.atomic().check(lock).delete('a').commit({ signal: lock.signal });
  const held: boolean = await lock.unlock();
  // @ts-expect-error a key needs a version
  kv.atomic().check('stock');
  void [ok, version, why, held, lock.number + 1];
}

async function streams(kv: Kv): Promise<void> {
  const stream: ReadableStream<Uint8Array> | null = await kv.getStream('film');
  if (stream !== null) {
    await kv.setStream('copy', stream, 1000);
  }
  await kv.setStream('log', createReadStream('/var/log/messages'), null, { timeout: 1000 });
  // @ts-expect-error a text is no source
  await kv.setStream('log', 5);
}

async function watches(kv: Kv): Promise<void> {
  for await (const event of kv.watch<User>('user:', { values: true })) {
    if (event.type === 'change' && event.value !== null) {
      event.value.name.length + event.version + event.kind.length;
    }
  }
  for await (const [user, other] of kv.watch<User>(['user:1', 'user:2'])) {
    const name: string | undefined = user.value?.name;
    void [name, other.key.length];
  }
  // @ts-expect-error events have no values unless they are asked for
  for await (const event of kv.watch('x')) event.value;
}

export async function use(): Promise<void> {
  await using store = await connect({ nodes: ['127.0.0.1:7101'], timeout: 1000 });
  const kv: Kv = store.project('p', { token: 't', consistency: 'session' });
  // @ts-expect-error there is no such level
  store.project('p', { consistency: 'strict' });
  const memory: MemoryKv = createMemoryKv({ now: () => 5, quota: 1000 });
  memory.advance(1000);
  await Promise.all([values(kv), calls(fromMemory()), richValues(), watches(kv), steps(kv), streams(kv)]);
  const adapter = new KeyvInvoke({ store, namespaces: 'projects' });
  new KeyvDefault({ connection: { nodes: [] } });
  // @ts-expect-error either a store or a connection
  new KeyvInvoke({ namespaces: 'projects' });
  createKeyv({ store, namespace: 'p', ttl: 5 });
  try {
    await adapter.clear();
  } catch (error) {
    if (error instanceof KvError && error.code === 'QUOTA' && !error.retryable) {
      throw error;
    }
  }
  invokeKv.connect;
}

export async function secured(pem: string, bytes: Buffer): Promise<void> {
  await connect({ nodes: 'kv1:7101', tls: { ca: [pem, bytes], cert: bytes, key: pem } });
  // @ts-expect-error only `ca` takes an array
  await connect({ nodes: 'kv1:7101', tls: { key: [pem] } });
}

export async function local(): Promise<void> {
  await using cluster: LocalCluster = await startLocal({ config: { max_value: '1MiB' } });
  await connect(cluster.nodes);
  // @ts-expect-error it has one that is free
  await startLocal({ port: 7101 });
}
