// Uses each part of the API that handles bytes. Tests bundle it for runtimes that have only the web's globals.
import { connect } from 'invoke-kv/fetch';

export async function run(nodes, project) {
  const store = await connect({ nodes, timeout: 60000 });
  const kv = store.project(project, { values: 'rich' });
  const watch = kv.watch(['n']);
  const lock = await kv.lock('é'.repeat(300));
  await kv.atomic().check(lock).sum('n', 2n ** 60n + 1n).commit();
  await lock.unlock();
  await kv.set('k[rich', new Map([[new Date(7), Uint8Array.of(255)]]));
  await kv.setText('k[text', '\ufeff漢');
  await kv.setStream('stream', ['a', new Uint8Array(1 << 20).fill(254)]);
  const [[date, bytes]] = await kv.get('k[rich');
  const streamed = new Uint8Array(await new Response(await kv.getStream('stream')).arrayBuffer());
  const page = kv.list('k[', { reverse: false });
  const first = await page.next();
  const second = await kv.list('k[', { reverse: false, cursor: page.cursor }).next();
  const { value: [counter] } = await watch.next();
  const text = await kv.getText('k[text');
  const code = await kv.get('k[text').catch((error) => error.code);
  await store.close();
  return [counter.value, date.getTime(), bytes, streamed.length, streamed.at(-1), first.value, second.value, text, code].join(' ');
}

export const expected = '1152921504606846977 7 255 1048577 254 k[rich k[text \ufeff漢 NOT_JSON';
