// Options by name, and what may stand in their place.
import assert from 'node:assert/strict';
import { test } from 'node:test';

export function options({ fresh }) {
  test('an option that nobody knows is refused', async () => {
    const kv = await fresh();
    await kv.set('lock', 'first', 60000);
    const wrong = (message) => ({ name: 'TypeError', message: new RegExp(`^this call has no option ${message}`) });
    for (const [options, message] of [
      [{ ifNotExists: true }, 'ifNotExists; did you mean ifMissing[?]$'],
      [{ nx: true }, 'nx; did you mean ifMissing[?]$'],
      [{ keepTTL: true }, 'keepTTL; did you mean keepTtl[?]$'],
      [{ ttl: 60000 }, 'ttl; pass the ttl in milliseconds before the options$'],
      [{ somethingElse: undefined }, 'somethingElse; valid options are timeout, signal, expiresAt, ifMissing, ifExists, keepTtl$'],
    ]) {
      await assert.rejects(kv.set('lock', 'second', null, options), wrong(message));
      await assert.rejects(kv.setText('lock', 'second', null, options), wrong(message));
      await assert.rejects(kv.setBytes('lock', Buffer.from('second'), null, options), wrong(message));
    }
    const typo = { tiemout: 5 };
    const known = wrong('tiemout; did you mean timeout[?]$');
    for (const call of [
      () => kv.get('lock', typo), () => kv.has('lock', typo), () => kv.delete('lock', typo), () => kv.clear(typo),
      () => kv.getMany(['lock'], typo), () => kv.setMany({ lock: 1 }, typo), () => kv.setMany([['lock', 1, 5]], typo),
      () => kv.deleteMany(['lock'], typo), () => kv.getText('lock', typo), () => kv.getBytes('lock', typo),
      () => kv.getManyText(['lock'], typo), () => kv.setManyText({ lock: '1' }, typo), () => kv.usage(typo),
      () => kv.update('lock', () => 1, null, typo), () => kv.incr('lock', 1, typo), () => kv.getVersioned('lock', typo),
      () => kv.cas('lock', 0, 1, null, typo), () => kv.casDelete('lock', 1, typo), () => kv.ttl('lock', typo),
      () => kv.expire('lock', 5, typo), () => kv.persist('lock', typo),
      () => kv.incr('lock', 1, 5, typo), () => kv.getOrSet('lock', () => 1, null, typo), () => kv.deletePrefix('l', typo), () => kv.count('l', typo),
      () => kv.command(['DEL', 'lock'], typo), async () => kv.list('', typo),
    ]) {
      await assert.rejects(call(), known, String(call));
    }
    assert.throws(() => kv.list('', { value: true }), wrong('value; did you mean values[?]$'));
    assert.throws(() => kv.watch('', { form: 5 }), wrong('form; did you mean from[?]$'));
    assert.equal(await kv.get('lock'), 'first');
  });

  test('what is no options', async () => {
    const kv = await fresh();
    await kv.set('lock', 'first');
    const { signal } = new AbortController();
    for (const [options, kind] of [['NX', 'String'], [5, 'Number'], [new Date(), 'Date'], [signal, 'AbortSignal'], [[], 'Array']]) {
      const message = `options must be an object such as { timeout: ... }, not of type ${kind}`;
      await assert.rejects(kv.set('lock', 'second', null, options), { name: 'TypeError', message });
      await assert.rejects(kv.update('lock', () => 'second', null, options), { name: 'TypeError', message });
    }
    await assert.rejects(kv.get('lock', signal), TypeError);
    await assert.rejects(kv.set('lock', 'second', { ifMissing: true }), { name: 'TypeError', message: /: pass options after the ttl$/ });
    // Methods that are passed on get a place, a key or a collection there.
    await kv.set('a', 1);
    assert.deepEqual(await Promise.all(['lock', 'a'].map(kv.get)), ['first', 1]);
    const deleted = [];
    new Set(['lock', 'a']).forEach((...words) => deleted.push(kv.delete(...words)));
    assert.deepEqual(await Promise.all(deleted), [true, true]);
  });

  test('one signal for many calls', async () => {
    const kv = await fresh();
    const warnings = [];
    const take = ({ name }) => warnings.push(...(name === 'MaxListenersExceededWarning' ? [name] : []));
    process.on('warning', take);
    const controller = new AbortController();
    const { signal } = controller;
    await Promise.all(Array.from({ length: 50 }, (_, i) => kv.get(`key:${i}`, { signal })));
    const watches = Array.from({ length: 20 }, () => kv.watch('', { signal }));
    const ends = Promise.allSettled(watches.map(async (watch) => {
      for await (const { type } of watch) {
        assert.notEqual(type, 'change');
      }
    }));
    await kv.get('key', { signal });
    await new Promise(setImmediate);
    process.off('warning', take);
    controller.abort(new Error('enough'));
    assert.deepEqual(new Set((await ends).map((end) => end.status === 'rejected' && end.reason.message)), new Set(['enough']));
    assert.deepEqual(warnings, []);
  });

  test('a signal ends a call that is not waiting for the server', async () => {
    const kv = await fresh();
    const reason = new Error('enough');
    const aborted = { signal: AbortSignal.abort(reason) };
    for (const call of [kv.getMany, kv.setMany, kv.deleteMany, () => kv.atomic().commit(aborted)]) {
      await assert.rejects(call([], aborted), reason);
    }
    const controller = new AbortController();
    const { signal } = controller;
    const watch = kv.watch('', { signal, values: true });
    await kv.setMany({ a: 1, b: 2 });
    await watch.next();
    const list = kv.list('', { signal });
    await list.next();
    const stream = await kv.getStream('a', { signal });
    await assert.rejects(kv.update('a', () => new Promise(() => controller.abort(reason)), null, { signal }), reason);
    await assert.rejects(list.next(), reason);
    await assert.rejects(watch.next(), reason);
    await assert.rejects(stream.getReader().read(), reason);
  });
}
