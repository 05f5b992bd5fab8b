// Every JavaScript example of the documentation compiles as strict TypeScript and runs on an empty project.
// unit/docs.test.mjs checks their results, and test_nodejs_installed.py runs the programs of the README.
// auth-projects.test.mjs runs the platform guide, and fetch-suite.test.mjs the examples for HTTP.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { createRequire } from 'node:module';
import path from 'node:path';
import { test } from 'node:test';
import { createKeyv, KeyvInvoke } from 'invoke-kv/keyv';
import ts from 'typescript';
import { eventually } from './core/eventually.mjs';
import { AsyncFunction, examplesOf } from './lib/examples.mjs';
import { open, projectName } from './lib/store.mjs';

const require = createRequire(import.meta.url);

const examples = examplesOf('../../../docs/nodejs.md');
const sandboxExamples = examplesOf('../../../docs/sandboxes.md');
const platformExamples = examplesOf('../../../docs/platforms.md');
const queueExamples = examplesOf('../../../docs/queues.md');
const fetchExamples = examplesOf('../../../docs/fetch.md');

// The names that examples use without defining them.
const CONTEXT = `
  import 'invoke-kv/global';
  import type { IncomingMessage, ServerResponse } from 'node:http';
  interface Reply extends ServerResponse { status(code: number): this; json(value: unknown): void }
  declare global {
    let handler: (req: IncomingMessage & { query: Record<string, string>, ip: string }, res: Reply) => Promise<unknown>;
    const store: import('invoke-kv').Store;
    const guest: Awaited<ReturnType<typeof import('invoke-kv/guest').connectGuest>>;
    const Keyv: typeof import('keyv').Keyv;
    const KeyvInvoke: typeof import('invoke-kv/keyv').KeyvInvoke, createKeyv: typeof import('invoke-kv/keyv').createKeyv;
    const sandbox: import('node:events').EventEmitter, ipc: typeof sandbox;
    const context: any, guestBundle: string, to: string, order: object, send: typeof log, startUnlessRunning: typeof log;
    const isolate: any, code: string, timeLimitMs: number, port2: typeof sandbox, session: { close(): Promise<void> };
    const cleanup: () => void, endings: string[], reply: typeof log, onKvList: typeof log;
    let hasEnded: boolean;
    const token: string, projectId: string, item: string, tokens: (project: string) => string;
    const log: (...values: unknown[]) => void, show: typeof log, use: typeof log, refresh: typeof log, refreshAll: typeof log;
  }`;

test('the examples compile as strict TypeScript', () => {
  assert.ok(examples.length > 10);
  const sources = new Map([CONTEXT, ...examples, ...sandboxExamples, ...platformExamples, ...fetchExamples, ...queueExamples, ...examplesOf('../README.md')].map((code, i) => [
    path.join(import.meta.dirname, `example-${i}.mts`),
    code.replace(/const (.*) = require\((.*)\);/g, 'import $1 from $2;').replace('module.exports', 'handler'),
  ]));
  const options = { strict: true, noEmit: true, skipLibCheck: true, module: ts.ModuleKind.NodeNext, lib: ['lib.es2022.d.ts'], types: ['node'] };
  const host = ts.createCompilerHost(options);
  host.readFile = (file) => sources.get(file) ?? ts.sys.readFile(file);
  const findings = ts.getPreEmitDiagnostics(ts.createProgram([...sources.keys()], options, host));
  assert.equal(ts.formatDiagnosticsWithColorAndContext(findings, host), '');
});

test('the examples run on an empty project', async () => {
  const store = await open({ timeout: 60000 });
  const connect = () => open({ timeout: 60000 });
  // A new cluster enables ATOMIC a few seconds after its start.
  await eventually(() => store.project(projectName()).command(['ATOMIC', 'GET', 'a']).catch(() => false));
  const enough = new Error('the loop has seen an event');
  const stop = () => {
    throw enough;
  };
  // unit/docs.test.mjs runs the example that writes a file, in a temporary directory.
  for (const code of examples.filter((example) => !example.includes('{ file:'))) {
    const kv = store.project(projectName());
    const scope = {
      createKeyv, KeyvInvoke, Keyv: require('keyv').Keyv, store, kv, module: {},
      require: (name) => (name === 'invoke-kv' ? { connect } : require(name)),
      token: '', tokens: () => '', projectId: kv.name, item: 'apple',
      log() {}, show() {}, use: stop, refresh: stop, refreshAll: stop,
    };
    const running = new AsyncFunction(...Object.keys(scope), `{\n${code}}`)(...Object.values(scope));
    await Promise.all([running.catch((error) => assert.equal(error, enough, `${error}\n${code}`)), kv.set('user:1', 1)]);
    const res = { status: () => res, json() {}, end() {} };
    await scope.module.exports?.({ method: 'GET', query: {}, ip: '::1' }, res);
  }
});

test('the host example serves the guest example', async () => {
  const store = await open({ timeout: 60000 });
  const [host, guest] = sandboxExamples;
  const spawnGuest = (node, _, options) => spawn(node, ['--input-type=module', '-e', guest], options);
  const load = (name) => (name === 'node:child_process' ? { spawn: spawnGuest } : require(name));
  await new AsyncFunction('require', 'store', 'token', host)(load, store, '');
  assert.equal(await store.project('shop').get('visits'), 1);
});
