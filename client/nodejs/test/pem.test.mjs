// The options tls.ca, tls.cert and tls.key as PEM text. The server trusts only the root CA and requires a client
// certificate, which an intermediate CA has signed.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { createPrivateKey } from 'node:crypto';
import fs from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { after, test } from 'node:test';
import { createServer, rootCertificates } from 'node:tls';
import { inspect } from 'node:util';
import { connect } from 'invoke-kv';
import { fakeNode } from './lib/fake.mjs';

const folder = fs.mkdtempSync(path.join(os.tmpdir(), 'ikv-pem-'));
after(() => fs.rmSync(folder, { recursive: true, force: true }));

function issue(name, issuer) {
  const [certFile, keyFile] = ['pem', 'key'].map((end) => path.join(folder, `${name}.${end}`));
  execFileSync('openssl', [
    'req', '-x509', '-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256', '-nodes', '-days', '1', '-subj', `/CN=${name}`,
    '-addext', 'subjectAltName=IP:127.0.0.1', '-keyout', keyFile, '-out', certFile,
    ...(issuer ? ['-CA', issuer.certFile, '-CAkey', issuer.keyFile] : []),
  ], { stdio: 'ignore', env: { ...process.env, LD_PRELOAD: '' } });
  return { certFile, keyFile, cert: fs.readFileSync(certFile, 'utf8'), key: fs.readFileSync(keyFile, 'utf8') };
}

const root = issue('root');
const foreign = issue('foreign');
const intermediate = issue('intermediate', root);
const client = issue('client', intermediate);
const direct = issue('direct', root);
const { cert, key } = issue('server', root);
const server = await fakeNode(
  (words) => (words[0] === 'GET' ? '$4\r\n"v!"\r\n' : undefined),
  (connection) => createServer({ cert, key, ca: root.cert, requestCert: true }, connection),
);

const good = { ca: root.cert, cert: client.cert + intermediate.cert, key: client.key };
const each = (change) => Object.fromEntries(Object.entries(good).map(([name, text]) => [name, change(text)]));
const open = (tls, timeout = 60000) => connect({ nodes: [server.address], tls, timeout });
const bodyOf = (text) => text.split('\n').filter((line) => line !== '' && !line.startsWith('-----'));
const exported = (options) => String(createPrivateKey(client.key).export({ format: 'pem', ...options }));

for (const [name, tls] of Object.entries({
  'strings': good,
  'Buffers': each((text) => Buffer.from(text)),
  'a part of a Uint8Array': each((text) => new TextEncoder().encode(`\0${text}\0`).subarray(1, -1)),
  'CRLF': each((text) => text.replaceAll('\n', '\r\n')),
  'a byte order mark': each((text) => `\uFEFF${text}`),
  'a byte order mark in a Buffer': each((text) => Buffer.from(`\uFEFF${text}`)),
  'leading comments': each((text) => `Bag Attributes\n# exported today\n\n${text}`),
  'no final line break': each((text) => text.trimEnd()),
  'an array of CAs': { ...good, ca: [foreign.cert.trimEnd(), Buffer.from(foreign.cert), `\uFEFF${root.cert}`] },
  'all public CAs and a private one': { ...good, ca: [...rootCertificates, root.cert] },
  'a key in the traditional format': { ...good, key: exported({ type: 'sec1' }) },
  'the key in the text of the certificate': { ca: good.ca, cert: good.key + good.cert },
  'paths': { ca: root.certFile, cert: direct.certFile, key: direct.keyFile },
  'paths and a key as text': { ca: root.certFile, cert: direct.certFile, key: direct.key },
  'text and a key file': { ...good, key: client.keyFile },
})) {
  test(`accepts ${name}`, async () => {
    const store = await open(tls);
    assert.equal(await store.project('p').get('key'), 'v!');
    await store.close();
  });
}

test('only the given CAs are trusted', async () => {
  await assert.rejects(open({ ...good, ca: [foreign.cert] }, 5000), { code: 'TLS', message: /certificate refused/ });
});

const encryption = { cipher: 'aes-256-cbc', passphrase: 'password' };
const withoutEnd = (text) => text.slice(0, text.lastIndexOf('-----END'));

for (const [name, change, message] of /** @type {[string, object, RegExp][]} */ ([
  ['a truncated key', { key: good.key.slice(0, 150) }, /private key is truncated/],
  ['a key without its beginning', { key: good.key.slice(40) }, /BEGIN line/],
  ['a key with a missing line', { key: good.key.replace(`${bodyOf(good.key)[1]}\n`, '') }, /private key is damaged/],
  ['escaped line breaks', { key: good.key.replaceAll('\n', '\\n') }, /\\n instead of line breaks/],
  ['spaces instead of line breaks', { key: good.key.replaceAll('\n', ' ') }, /no line breaks/],
  ['base64 without armor', { key: bodyOf(good.key).join('\n') }, /BEGIN line/],
  ['base64 in one line', { key: bodyOf(good.key).join('') }, /BEGIN line/],
  ['PEM text in base64', { key: btoa(good.key) }, /BEGIN line/],
  ['DER', { key: Buffer.from(bodyOf(good.key).join(''), 'base64') }, /tls\.key is not PEM text/],
  ['an encrypted key', { key: exported({ type: 'pkcs8', ...encryption }) }, /is encrypted/],
  ['an encrypted traditional key', { key: exported({ type: 'sec1', ...encryption }) }, /is encrypted/],
  ['the key of another certificate', { key: foreign.key }, /does not match/],
  ['a key file of another certificate', { cert: good.cert + good.key, key: foreign.keyFile }, /foreign\.key: no key/],
  ['a key as the certificate', { cert: good.key }, /certificate is damaged, or contains no/],
  ['a key as the CA', { ca: good.key }, /CA certificates/],
  ['a truncated chain', { cert: withoutEnd(good.cert) }, /certificate is truncated/],
  ['a truncated CA before a good one', { ca: [withoutEnd(foreign.cert), root.cert] }, /truncated/],
  ['a damaged CA after a good one', { ca: [root.cert, foreign.cert.replace('\nMII', '\nAAA')] }, /damaged/],
  ['a path in an array', { ca: [root.cert, root.certFile] }, /tls\.ca\[1\] is not PEM text/],
])) {
  test(`refuses ${name} without repeating it`, async () => {
    const error = await open({ ...good, ...change }).then((store) => store.close(), (thrown) => thrown);
    assert.deepEqual([error?.name, error?.code], ['KvError', 'TLS']);
    assert.match(error.message, message);
    for (const line of bodyOf([good.key, ...Object.values(change)].flat().join('\n'))) {
      assert.ok(line.startsWith(folder) || line.length < 16 || !inspect(error).includes(line.slice(0, 24)), error.message);
    }
  });
}

test('a mistyped path is shown, and other types are refused', async () => {
  await assert.rejects(open({ ...good, key: `${client.keyFile}x` }), { code: 'TLS', message: /client\.keyx: No such file/ });
  for (const change of [{ key: [good.key] }, { key: createPrivateKey(good.key) }, { ca: [] }, { ca: [1] }, { ca: undefined }]) {
    await assert.rejects(open({ ...good, ...change }), TypeError);
  }
});
