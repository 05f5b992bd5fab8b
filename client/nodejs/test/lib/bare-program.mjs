// Uses each part of a rich kv that needs timers, bytes, hashes or signals. Tests evaluate its source in a sandbox.
export async function useEverything(kv) {
  const seen = [typeof setTimeout, typeof TextEncoder, typeof Buffer];
  await kv.set('漢😀', new Map([[1n, Uint8Array.of(255)]]), 600000);
  seen.push((await kv.get('漢😀')).get(1n), await kv.update('n', () => 1));

  const lock = await kv.lock('é'.repeat(300));
  seen.push(await kv.lock(lock.name, { wait: 30 }).catch(({ code }) => code), await lock.unlock());

  await kv.setStream('stream', ['a', new Uint8Array(1 << 20).fill(254)]);
  for await (const chunk of await kv.getStream('stream')) {
    seen.push(chunk.length);
  }
  seen.push((await (await kv.getStream('n')).getReader().read()).value);

  const page = kv.list('', { reverse: true });
  seen.push((await page.next()).value, (await kv.list('', { reverse: true, cursor: page.cursor }).next()).value);

  const queue = kv.queue('q');
  await queue.add(5, { delay: 30 });
  const [{ signal }] = await queue.take({ wait: 600000, lease: 100 });
  await new Promise((resolve) => (signal.aborted ? resolve(0) : signal.addEventListener('abort', resolve)));
  seen.push(await kv.get('n', { signal }).catch(({ code }) => code));
  const worker = queue.process((job) => kv.atomic().sum('n', job.data).ack(job).commit());
  for await (const [{ value }] of kv.watch(['n'])) {
    if (value > 1) {
      seen.push(value);
      break;
    }
  }
  await worker.close();

  seen.push(await kv.getOrSet(lock.name, () => kv.incr('a:n', 1, 600000)), await kv.count('a:'), await kv.deletePrefix('a:'));

  void kv.update('n', (n) => n + 1);
  seen.push(await kv.drain(), await kv.get('n'));
  return seen.join(' ');
}

export const expected = 'undefined undefined undefined 255 1 LOCKED true 1048576 1 49 漢😀 stream LEASE_LOST 6 1 1 1 0 7';
