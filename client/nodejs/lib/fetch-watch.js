// Follows a project's change feed as server-sent events. After a failure it resumes on the next node, without
// repeating or silently missing a change.
'use strict';

const { fromBase64, fromText, toBase64, toText } = require('./bytes.js');
const { Failure } = require('./fetch-failure.js');
const { backOff } = require('./fetch-nodes.js');
const { EventType } = require('./protocol.js');

const SILENCE_MS = 8000; // a node reports progress at least every 5 s
const EVENT_MAX = 512 * 1024; // characters; enough for the longest key with every byte escaped

const malformed = () => new Failure('PROTOCOL', 'the change stream contains an invalid event');

/**
 * Returns a function that takes the chunks of an event stream.
 * @param {(kind: string, index: number, data: any) => void} onEvent
 */
function eventParser(onEvent) {
  const decoder = new TextDecoder();
  let rest = '';
  return (/** @type {Uint8Array} */ chunk) => {
    const blocks = (rest + decoder.decode(chunk, { stream: true })).split('\n\n');
    rest = blocks.pop() ?? '';
    for (const block of blocks) {
      const field = (/** @type {string} */ name) => block.split('\n').find((line) => line.startsWith(name))?.slice(name.length);
      const kind = field('event: ');
      if (kind !== undefined) {
        onEvent(kind, Number(field('id: ')), parseData(field('data: ')));
      }
    }
    if (rest.length > EVENT_MAX) {
      throw malformed();
    }
  };
}

function parseData(text = '') {
  try {
    const { key = '', key_base64: base64, message = '', evicted } = JSON.parse(text);
    return { key: base64 === undefined ? String(key) : toText(fromBase64(base64)), message: String(message), isEviction: evicted === true };
  } catch {
    throw malformed();
  }
}

class ChangeStream {
  #nodes;
  #scope;
  #prefix;
  #emit;
  #abort = new AbortController();
  #isClosed = false;
  #isReady = false;
  #complete; // the last index whose changes have all been reported; undefined to start at the present
  #partial = 0; // the index after it, of which some changes have been reported
  #reported = 0;
  #toSkip = 0;

  /**
   * @param {import('./fetch-nodes.js').Nodes} nodes
   * @param {import('./fetch-pipeline.js').Scope} scope
   * @param {string} prefix
   * @param {number} from
   * @param {(type: number, index: number, kind?: string, key?: string) => void} emit
   */
  constructor(nodes, scope, prefix, from, emit) {
    this.#nodes = nodes;
    this.#scope = scope;
    this.#prefix = prefix;
    this.#complete = from || undefined;
    this.#emit = emit;
  }

  /**
   * Resolves when the stream is closed, and rejects with a KvError if it cannot continue.
   * @param {number} stallTimeout
   */
  async run(stallTimeout) {
    const { length: nodes } = this.#nodes.urls;
    let failures = 0;
    let isGone = false;
    for (let node = this.#nodes.current; !this.#isClosed; node = this.#nodes.after(node)) {
      const failure = await this.#follow(node, failures < nodes ? stallTimeout : SILENCE_MS);
      failures = this.#isReady ? 0 : failures + 1;
      isGone = !this.#isReady && (isGone || failure.prefix === 'GONE');
      if (!this.#isClosed && failure.prefix !== 'GONE' && !failure.isTransient && !(failure.isMisconfigured && failures < nodes)) {
        throw failure.toError();
      }
      // Another node may still have the history, so each one is asked first.
      if (isGone && failures >= nodes) {
        this.#emit(EventType.GAP, this.#complete ?? 0);
        this.#complete = undefined;
        this.#reported = 0;
        isGone = false;
      }
      await backOff(this.#isClosed ? 0 : failures + 2);
    }
  }

  /**
   * @param {string} node
   * @param {number} startMs how long the stream may take to start
   * @returns {Promise<Failure>} why the stream ended
   */
  #follow(node, startMs) {
    const { name = '', user, secret } = this.#scope;
    const from = this.#complete === undefined ? '' : `&from=${this.#complete}`;
    this.#abort = new AbortController();
    this.#isReady = false;
    return this.#nodes.request(node, {
      path: `/api/v1/changes?project=${encodeURIComponent(name)}&prefix=${encodeURIComponent(this.#prefix)}${from}`,
      headers: secret === '' ? {} : { Authorization: `Basic ${toBase64(fromText(`${user}:${secret}`))}` },
      abort: this.#abort,
      silenceMs: () => (this.#isReady ? SILENCE_MS : startMs),
      onData: eventParser((kind, index, data) => this.#take(kind, index, data)),
    }).then(() => new Failure('UNREACHABLE', `${node} closed the change stream`), (failure) => failure);
  }

  /**
   * @param {string} kind
   * @param {number} index
   * @param {{ key: string, message: string, isEviction: boolean }} data
   */
  #take(kind, index, { key, message, isEviction }) {
    if (kind === 'gone' || kind === 'end') {
      throw Failure.ofReply(message);
    }
    if (!Number.isSafeInteger(index)) {
      throw malformed();
    }
    this.#complete ??= index;
    if (!this.#isReady) {
      this.#isReady = true;
      this.#toSkip = this.#reported;
      this.#emit(EventType.READY, this.#complete);
    } else if (kind === 'progress') {
      this.#complete = Math.max(this.#complete, index);
      this.#emit(EventType.PROGRESS, this.#complete);
    } else if (index > this.#complete) {
      if (index !== this.#partial) {
        this.#complete = Math.max(this.#complete, this.#reported > 0 ? this.#partial : 0);
        this.#partial = index;
        this.#reported = 0;
        this.#toSkip = 0;
      }
      if (this.#toSkip-- <= 0) {
        this.#reported++;
        this.#emit(EventType.CHANGE, index, isEviction ? 'evicted' : kind, key);
      }
    }
  }

  close() {
    this.#isClosed = true;
    this.#abort.abort(new Failure('CLOSED', 'the watch is closed'));
  }
}

module.exports = { ChangeStream, eventParser };
