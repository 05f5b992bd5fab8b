// HTTP requests to the nodes of a cluster. Every node forwards commands to the leader, so a store uses one node until
// that node fails.
'use strict';

const { concat, toText } = require('./bytes.js');
const { Failure } = require('./fetch-failure.js');
const { StoreEvent } = require('./protocol.js');
const { setReplyTimer } = require('./reply-timer.js');
const { setTimeout } = require('./runtime.js');

const ERROR_BYTES_MAX = 64 * 1024;
const BACKOFF_FIRST_MS = 10;
const BACKOFF_MAX_MS = 500;

const REQUEST_PREFIX = Math.random().toString(36).slice(2);
let requestCount = 0;

/** Returns the options of fetch() that keep a response out of caches. Next.js 14 caches even a POST by default. */
function uncachedOptions() {
  const standard = /** @type {RequestInit} */ ({ cache: 'no-store' });
  try {
    void new globalThis.Request('http://localhost', standard);
    return standard;
  } catch {
    // Cloudflare Workers with an old compatibility date reject `cache`. Next.js ignores it if both are given.
    return { next: { revalidate: 0 } };
  }
}

/**
 * @typedef {object} Request
 * @property {string} path
 * @property {Record<string, string>} headers
 * @property {string} [body]
 * @property {AbortController} abort ends the request with its reason, which must be a Failure
 * @property {() => number} silenceMs how long the node may send nothing; this can grow during the request
 * @property {(chunk: Uint8Array) => void} onData receives the body of a successful response
 */

/**
 * Waits before a retry. The first retry is immediate.
 * @param {number} failures
 */
async function backOff(failures) {
  if (failures > 1) {
    const ms = Math.min(BACKOFF_MAX_MS, BACKOFF_FIRST_MS * 2 ** (failures - 2));
    await new Promise((resolve) => setTimeout(resolve, ms * (0.5 + Math.random() / 2)));
  }
}

class Nodes {
  /** @type {boolean | undefined} */
  hasAfter; // whether the cluster supports ONCE ... AFTER, if that is known
  #fetch;
  #onEvent;
  #uncached = uncachedOptions();
  #bodies = 0; // of the requests in flight
  #bodyBytes = 0;
  /** @type {Set<string>} */
  #responding = new Set();
  /** @type {Set<string>} */
  #failed = new Set(); // nodes that were silent or unreachable, and have not responded since

  /**
   * @param {string[]} urls
   * @param {typeof fetch} send
   * @param {(type: number, node: string, reason?: string) => void} onEvent
   */
  constructor(urls, send, onEvent) {
    this.urls = urls;
    this.current = urls[0];
    this.#fetch = send;
    this.#onEvent = onEvent;
  }

  /** @param {string} node */
  after(node) {
    return this.urls[(this.urls.indexOf(node) + 1) % this.urls.length];
  }

  /**
   * The cause may be one project's own limit or timeout, so the store does not move to a node that is known to have failed.
   * @param {string} node where an attempt failed; concurrent failures advance only once
   */
  avoid(node) {
    if (this.current === node) {
      const at = this.urls.indexOf(node) + 1;
      this.current = [...this.urls.slice(at), ...this.urls.slice(0, at)].find((url) => !this.#failed.has(url)) ?? this.after(node);
    }
  }

  /**
   * Estimates how much the store sends until a body has arrived, if its requests share the link equally.
   * @param {number} size
   */
  sharedBytes(size) {
    return Math.min(this.#bodyBytes, size * this.#bodies);
  }

  /**
   * Resolves at the end of a successful response, and rejects with a Failure otherwise.
   * @param {string} node
   * @param {Request} request
   */
  async request(node, request) {
    const { abort, silenceMs } = request;
    let cancelTimer = () => {};
    const restartTimer = (silentMs = 0) => {
      const ms = silenceMs();
      cancelTimer();
      cancelTimer = setReplyTimer(() => {
        if (silenceMs() > ms) {
          restartTimer(ms);
        } else {
          abort.abort(new Failure('TIMEOUT', `no answer from ${node} for ${ms} ms`, true));
        }
      }, Math.max(1, ms - silentMs));
    };
    const size = request.body?.length ?? 0;
    this.#bodyBytes += size;
    this.#bodies++;
    try {
      restartTimer();
      await this.#transfer(node, request, restartTimer);
    } catch (thrown) {
      const error = abort.signal.aborted ? abort.signal.reason : thrown;
      const failure = error instanceof Failure ? error : Failure.ofNetwork(node, error);
      abort.abort(failure); // frees a response that was not read to its end
      if (['TIMEOUT', 'UNREACHABLE', 'TLS'].includes(failure.code)) {
        this.#failed.add(node);
        if (this.#responding.delete(node)) {
          this.#onEvent(StoreEvent.DISCONNECT, node, failure.message);
        }
      }
      throw failure;
    } finally {
      this.#bodyBytes -= size;
      this.#bodies--;
      cancelTimer();
    }
  }

  /**
   * @param {string} node
   * @param {Request} request
   * @param {() => void} onProgress
   */
  async #transfer(node, { path, headers, body, abort, onData }, onProgress) {
    const response = await this.#fetch(node + path, {
      ...this.#uncached,
      method: body ? 'POST' : 'GET',
      // A Next.js route can force caching. Headers are part of its cache key, so a unique one prevents every hit.
      headers: { ...headers, 'X-Invoke-KV-Request': `${REQUEST_PREFIX}-${++requestCount}` },
      body,
      signal: abort.signal, // A signal also turns off React's request memoization.
      redirect: 'manual', // Following a redirect could send the credential and the data to another server.
    });
    if (response.status < 500 && !this.#responding.has(node)) {
      this.#responding.add(node);
      this.#failed.delete(node);
      this.#onEvent(StoreEvent.CONNECT, node);
    }
    const reader = response.body?.getReader();
    let errorBody = concat([]);
    while (reader !== undefined && errorBody.length < ERROR_BYTES_MAX) {
      const { done, value } = await reader.read();
      if (done) {
        break;
      }
      if (response.status === 200) {
        onData(value);
      } else {
        errorBody = concat([errorBody, value]);
      }
      onProgress();
    }
    if (response.status !== 200) {
      throw Failure.ofStatus(node, response.status, toText(errorBody));
    }
  }
}

module.exports = { backOff, Nodes };
