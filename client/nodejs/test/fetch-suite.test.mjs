// The conformance suite over HTTP, while every seventh reply is lost. Only the soak includes the large values.
import assert from 'node:assert/strict';
import path from 'node:path';
import { test } from 'node:test';
import vm from 'node:vm';
import * as esbuild from 'esbuild';
import { suite } from './core/all.mjs';
import { overStore } from './core/store.mjs';
import { checkListings } from './lib/every-type.mjs';
import { AsyncFunction, examplesOf } from './lib/examples.mjs';
import { open, prefix, urls } from './lib/over-fetch.mjs';

let replies = 0;

async function lossy(url, init) {
  const response = await fetch(url, init);
  // A refusal that the session does not store, such as TOOBIG, leaves the outcome of a lost attempt unknown.
  const isLosable = init.body?.length < 10000 && !init.body.includes('"CREATE"');
  if (isLosable && !(await response.clone().text()).includes('-TOOBIG') && ++replies % 7 === 0) {
    throw new TypeError('the reply was lost');
  }
  return response;
}

suite(overStore(open({ fetch: lossy })), { withLargeValues: 'IKV_LARGE_VALUES' in process.env });

test('listings of a project with every type', () => checkListings(open().project('every-type')));

test('a bundle runs with only the globals of the web', async () => {
  const entryPoints = [path.join(import.meta.dirname, 'lib/edge-program.mjs')];
  const { outputFiles } = await esbuild.build({ entryPoints, bundle: true, platform: 'browser', globalName: 'program', write: false });
  const context = vm.createContext({
    AbortController, atob, btoa, clearTimeout, crypto, fetch, performance, queueMicrotask, ReadableStream, Response, setTimeout,
    TextDecoder, TextEncoder, URL, FinalizationRegistry: undefined, WeakRef: undefined,
  });
  vm.runInContext(outputFiles[0].text, context);
  assert.equal(await context.program.run(urls(), prefix()), context.program.expected);
});

test('the examples of the manual run', async () => {
  const require = () => ({ connect: async () => open(), createStore: () => open() });
  for (const code of examplesOf('../../../docs/fetch.md')) {
    await new AsyncFunction('require', 'token', code)(require, '');
  }
  assert.equal(await open().project('shop').get('visits'), 2);
});
