// With "types": ["invoke-kv/global"] in tsconfig.json.
import { connect } from 'invoke-kv';
import { createMemoryKv } from 'invoke-kv/memory';

export async function start(): Promise<void> {
  const store = await connect('127.0.0.1:7101');
  globalThis.kv = store.project('p');
  globalThis.kv = createMemoryKv();
  await kv.set('a', 1);
  // @ts-expect-error
  await kv.put('a', 1);
}
