// The uploads of one project over HTTP do not wait for those of others. Time is simulated.
import { advance } from '../lib/simulated-time.mjs';
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { createStore } from '../../lib/fetch.mjs';

for (const answerMs of [100, 450, 3000]) {
  test(`projects whose answers take ${answerMs} ms do not delay another project's upload`, async (context) => {
    const fetch = (_, { headers }) => new Promise((resolve) => {
      setTimeout(() => resolve(new Response('+OK\r\n')), headers.Authorization.startsWith('Bearer slow') ? answerMs : 10);
    });
    const store = createStore({ nodes: ['http://a.invalid'], exactlyOnce: false, fetch: /** @type {any} */ (fetch) });
    context.after(() => store.close());
    const began = Date.now();
    const upload = (project) => store.project(project).set('key', 'x'.repeat(50000)).then(() => Date.now() - began, (error) => error);
    Array.from({ length: 100 }, (_, i) => upload(`slow${i}`));
    const time = upload('healthy');
    await advance(5000);
    assert.ok(await time <= 20, `${await time} ms`);
  });
}
