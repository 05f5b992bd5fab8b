// A secret in the wrong place must not appear in an error, a debug line or an inspected object.
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { test } from 'node:test';
import { inspect } from 'node:util';
import { connect } from 'invoke-kv';
import { urls } from './lib/over-fetch.mjs';
import { open, projectName, seeds } from './lib/store.mjs';

const admin = { user: 'admin', secret: String(process.env.IKV_ADMIN) };
const project = projectName();
const administrator = await open(admin);
await administrator.projects.create(project);
const { id, token } = await administrator.projects.addToken(project);
const tokenSecret = token.slice(`ikv_${id}_`.length);
const NUMBER = 739182645501;

function assertClean(value) {
  const text = typeof value === 'string' ? value : inspect(value, { depth: Infinity, showHidden: true });
  for (const secret of [tokenSecret, admin.secret, String(NUMBER)]) {
    assert.ok(!text.includes(secret), text);
  }
}

for (const [transport, nodes] of Object.entries({ addon: seeds(), fetch: urls() })) {
  const store = /** @type {any} */ (await open({ nodes, ...admin })); // The calls below pass the wrong types.
  const connectWith = (options) => connect({ nodes, ...admin, ...options });
  const login = `${transport === 'fetch' ? 'http' : 'redis'}://admin:${admin.secret}`;

  for (const [name, call] of Object.entries({
    'a token as a project name': () => store.project(token).get('key'),
    'a token with a line break as a project name': () => store.project(`${token}\n`),
    'a token as the project of an administrative call': () => store.projects.usage(token),
    'a token as a command': () => store.command([token]),
    'a token as the user': () => connectWith({ user: token }),
    'a token as the name of an option': () => store.project(project, { [token]: true }),
    'a token as the value of another option': () => store.project(project, { values: token }),
    'a token as the options': () => store.project(project, token),
    'a secret as the key file': () => connectWith({ tls: { cert: admin.secret, key: admin.secret } }),
    'a numeric secret': () => connectWith({ secret: NUMBER }),
    'a numeric token': () => store.project(project, { token: NUMBER }),
    'a secret in a Buffer': () => connectWith({ secret: Buffer.from(admin.secret) }),
    'a malformed URL': () => connect(`${login}@127.0.0.1:port`),
    'a URL without a host': () => connect(login),
  })) {
    test(`${transport}: ${name}`, async () => {
      await assert.rejects(async () => call(), (error) => {
        assertClean(error);
        return true;
      });
    });
  }

  test(`${transport}: inspected objects`, async () => {
    const kv = (await open({ nodes })).project(project, { token });
    await kv.set('key', 1);
    const watch = kv.watch('key');
    await watch.next();
    [store, store.projects, kv, watch, kv.list(''), kv.atomic(), kv.queue('jobs')].forEach(assertClean);
    watch.close();
  });

  test(`${transport}: debug lines`, () => {
    const program = `require('invoke-kv').connect(${JSON.stringify({ nodes, ...admin })})
      .then((store) => store.project('${token}').get('key').catch(() => store.close()))`;
    const { stderr } = spawnSync(process.execPath, ['-e', program], { env: { ...process.env, DEBUG: 'invoke-kv' }, encoding: 'utf8' });
    assert.match(stderr, new RegExp(`get "key" in "ikv_${id}_`));
    assertClean(stderr);
  });
}
