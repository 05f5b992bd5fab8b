// What DEBUG=invoke-kv and OpenTelemetry are told of requests: names, keys and times, never values and
// credentials.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import path from 'node:path';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { context, SpanKind, SpanStatusCode, trace } from '@opentelemetry/api';
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks';
import { BasicTracerProvider, InMemorySpanExporter, SimpleSpanProcessor } from '@opentelemetry/sdk-trace-base';
import { connect } from 'invoke-kv';
import { fakeNode } from './lib/fake.mjs';
import { open, projectName, seeds, SLOW } from './lib/store.mjs';

const PROGRAM = path.join(import.meta.dirname, 'lib/debugged.cjs');

// A node that drops the connection when it is first asked for `again`, and never answers `silent`.
function moodyNode() {
  const dropped = new Set();
  return fakeNode(([name, key], socket) => {
    if (key === 'again' && !dropped.has(key)) {
      dropped.add(key);
      socket.destroy();
      return undefined;
    }
    if (key === 'refused') {
      return '-ERR V4LUE is wrong\r\n';
    }
    if (name === 'EXEC') {
      return '*2\r\n+OK\r\n+OK\r\n';
    }
    const answers = { GET: '$-1\r\n', MULTI: '+OK\r\n' };
    return key === 'silent' ? undefined : (answers[name] ?? '+OK\r\n');
  });
}

async function debugged(DEBUG) {
  const node = await moodyNode();
  const run = promisify(execFile)(process.execPath, [PROGRAM, node.address], {
    env: { ...process.env, DEBUG }, timeout: 20000 * SLOW,
  });
  return (await run).stderr;
}

test('DEBUG tells calls, times and what was sent again', async () => {
  const text = await debugged('other,invoke-*');
  const lines = text.trimEnd().split('\n').map((line) => {
    const [, told] = /^\d{4}-\d\d-\d\dT[\d:.]+Z invoke-kv (.*)$/.exec(line) ?? [];
    return String(told).replace(/\d+\.\d\d ms/, 'T ms');
  });
  const isConnection = (line) => /^(established|failed|lost): /.test(line);
  assert.match(lines.filter(isConnection).join('\n'), /^lost: read connection to 127[\d.:]+: .*closed the connection$/m);
  assert.deepEqual(lines.filter((line) => !isConnection(line)), [
    'command "PING": T ms',
    'set "a\\nb\\u001b[31m\\u009b\\u2028" in "shop": T ms',
    'get "again" in "shop": T ms, retries: 1',
    'setMany "x" and 1 more in "shop": T ms',
    'setMany "x" and 1 more in "shop": T ms',
    'get "refused" in "shop": T ms, REFUSED',
    `get "silent" in "shop": T ms, TIMEOUT "no answer from ${/127[\d.:]+/.exec(text)?.[0]} by the deadline"`,
    'get "silent" in "shop": T ms, TimeoutError',
    `get "${'k'.repeat(100)}..." in "shop": T ms, TOO_BIG`,
    'command "EVAL" in "shop": T ms',
  ]);
  assert.doesNotMatch(text, /V4LUE|S3CRET/);
});

test('without DEBUG, or with that of others, nothing is told', async () => {
  for (const words of ['', 'ioredis:*', '*,-invoke-kv']) {
    assert.equal(await debugged(words), '');
  }
});

// --- OpenTelemetry -----------------------------------------------------------------------------

async function recorded(run) {
  const exporter = new InMemorySpanExporter();
  const provider = new BasicTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)] });
  trace.setGlobalTracerProvider(provider);
  context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
  try {
    await run(provider.getTracer('program'));
  } finally {
    trace.disable();
    context.disable();
  }
  return exporter.getFinishedSpans();
}

test('spans have the names and attributes of the conventions for databases', async () => {
  const store = await open();
  const name = projectName();
  const kv = store.project(name);
  await kv.set('before', 1);
  const spans = await recorded(async () => {
    await kv.set('key', 'value');
    await assert.rejects(kv.getMany(['key', 'k'.repeat(70000)]), { code: 'TOO_BIG' });
    await kv.setText('text', 'no JSON');
    await assert.rejects(kv.get('text'), { code: 'NOT_JSON' });
    await store.ping();
  });
  await kv.set('after', 1);
  const [host, port] = seeds()[0].split(':');
  const common = { 'db.system.name': 'invoke-kv', 'server.address': host, 'server.port': Number(port) };
  const expected = [
    ['set', name], ['getMany', name, 'TOO_BIG'], ['set', name], ['get', name, 'NOT_JSON'], ['PING'],
  ].map(([operation, project, error]) => [
    `${operation} ${project ?? seeds()[0]}`,
    {
      ...common, 'db.operation.name': operation, ...(project && { 'db.namespace': project }),
      ...(error && { 'error.type': error }),
    },
    error ? SpanStatusCode.ERROR : SpanStatusCode.UNSET,
  ]);
  assert.deepEqual(spans.map((span) => [span.name, span.attributes, span.status.code]), expected);
  for (const span of spans) {
    assert.equal(span.kind, SpanKind.CLIENT);
    assert.equal(span.instrumentationScope.name, 'invoke-kv');
    assert.ok(span.duration[0] > 0 || span.duration[1] > 0);
  }
});

test('a span belongs to the one it was made in', async () => {
  const store = await open();
  const kv = store.project(projectName());
  const spans = await recorded((tracer) =>
    tracer.startActiveSpan('request', async (parent) => {
      await kv.get('one');
      await Promise.all([kv.get('two'), kv.get('three')]);
      parent.end();
    }),
  );
  const parent = spans.find(({ name }) => name === 'request');
  const children = spans.filter((span) => span !== parent);
  assert.equal(children.length, 3);
  children.forEach((span) => assert.equal(span.parentSpanContext?.spanId, parent?.spanContext().spanId));
});

test('a span tells an aborted call, and how often one was sent again', async () => {
  const node = await moodyNode();
  const store = await connect({ nodes: `redis://p:T0KEN@${node.address}` });
  const spans = await recorded(async () => {
    await store.project('p').get('again');
    await assert.rejects(store.project('p').get('silent', { signal: AbortSignal.timeout(20) }), { name: 'TimeoutError' });
  });
  await store.close();
  assert.deepEqual(spans.map(({ attributes }) => [attributes['invoke-kv.resend_count'], attributes['error.type']]), [
    [1, undefined],
    [undefined, 'TimeoutError'],
  ]);
  spans.forEach(({ name, attributes }) => {
    assert.equal(`${attributes['server.address']}:${attributes['server.port']}`, node.address);
    assert.doesNotMatch(JSON.stringify([name, attributes]), /T0KEN/);
  });
});
