// The transport over fetch(). It gives each call a deadline, and repeats failed attempts where that is safe.
'use strict';

const { Budget } = require('./budget.js');
const { fromText, toText } = require('./bytes.js');
const { CommandLink, isOrderProbe } = require('./command-link.js');
const { errorOf, KvError } = require('./errors.js');
const { Call } = require('./fetch-call.js');
const { Failure } = require('./fetch-failure.js');
const { backOff, Nodes } = require('./fetch-nodes.js');
const { checkSecret } = require('./fetch-options.js');
const { sizeOf } = require('./fetch-order.js');
const { Pipeline } = require('./fetch-pipeline.js');
const { Sessions } = require('./fetch-sessions.js');
const { ChangeStream } = require('./fetch-watch.js');
const { FirstUse } = require('./first-use.js');
const { ERROR_NUMBERS, EventType, Op, WATCH_PREFIX_MAX } = require('./protocol.js');
const { setReplyTimer } = require('./reply-timer.js');
const { toResult } = require('./resp.js');
const { now } = require('./runtime.js');
const trace = require('./trace.js');
const { WatchGate } = require('./watch-gate.js');

const PROBE_INTERVAL_MS = 60000;

/** @typedef {{ pipeline: Pipeline, firstUse?: FirstUse, probing?: Promise<void> }} Project */

/**
 * Any other refusal may concern only the project that has asked. Releases before level 8 take ORDERED for a session.
 * @type {(error: KvError) => boolean}
 */
const deniesAfter = ({ reason, message }) =>
  reason === 'level_required' || reason === 'unknown_command' || message.includes('wrong number of arguments');

class FetchLink extends CommandLink {
  #settings;
  #nodes;
  /** @type {Project} */
  #cluster;
  #sessions = new Sessions((call, pipeline) => this.#supervise(call, () => this.#attempt(call, pipeline)));
  #lastId = 0;
  #probedAt = 0;
  /** @type {Map<number, Call>} */
  #calls = new Map(); // of the application
  #budget;
  /** @type {Map<Call, (error: unknown) => void>} */
  #running = new Map(); // also those that open and close sessions
  /** @type {Map<number, ChangeStream>} */
  #streams = new Map();
  #gate = new WatchGate((id) => Object.assign(this.watches.get(id) ?? {}, { isOvertaken: true }));
  /** @type {Map<number, { told: (type: number, event: unknown[]) => void }>} */
  watches = new Map();
  /** @type {(type: number, event: unknown[]) => void} */
  tell = () => {};
  closed = false;

  /** @param {import('./fetch-options.js').Settings} settings */
  constructor(settings) {
    super();
    const { urls, user, secret, timeout } = settings;
    this.#settings = settings;
    this.keepsOrder = this.#settings.exactlyOnce ? undefined : false;
    this.#budget = new Budget(settings.maxRequests, settings.maxBytes);
    this.#nodes = new Nodes(urls, settings.fetch, (type, node, reason) => this.tell(type, [0, 0, '', node, reason]));
    this.#cluster = { pipeline: new Pipeline(this.#nodes, { user, secret }, settings) };
    this.timeout = timeout;
    this.maxRequests = settings.maxRequests;
    this.maxBytes = settings.maxBytes;
  }

  /**
   * @template Kv
   * @param {{ name: string, token: string, consistency: string, maxStale: number, create: boolean }} options
   * @param {(project: Project) => Kv} makeKv
   */
  openProject({ name, token, consistency, maxStale, create }, makeKv) {
    const { user, secret } = this.#settings;
    if (!/^\P{Cc}{1,128}$/u.test(name)) {
      throw errorOf(1, `invalid project name ${JSON.stringify(name)}: it must have 1 to 128 characters and no control characters`);
    }
    if (token !== '' && secret !== '') {
      throw errorOf(1, 'a store that has a user and a secret cannot use project tokens');
    }
    const login = secret === '' ? { user: name, secret: checkSecret(token, 'token'), isToken: true } : { user, secret };
    const firstUse = create ? new FirstUse((timeout) => this.#create(name, timeout), consistency !== 'linearizable') : undefined;
    return makeKv({ pipeline: new Pipeline(this.#nodes, { name, ...login, consistency, maxStale }, this.#settings), firstUse });
  }

  /**
   * The request waits for the project's shard, so it has its own pipeline. A repetition finds that the project exists.
   * @param {string} name
   * @param {number} timeout
   */
  async #create(name, timeout) {
    const call = Object.assign(new Call([['PROJECT', 'CREATE', name].map(fromText)], timeout), { kind: 'read' });
    const pipeline = new Pipeline(this.#nodes, this.#cluster.pipeline.scope, this.#settings);
    await this.#supervise(call, () => this.#attempt(call, pipeline)).catch((error) => {
      if (error.reason !== 'project_exists') {
        throw error;
      }
    });
    this.#sessions.dropOpening(name);
  }

  async close() {
    const closed = new Failure('CLOSED', 'the client is closed');
    this.closed = true;
    this.#running.forEach((fail, call) => fail(call.errorAfter(closed)));
    this.#streams.forEach((_, id) => this.#endWatch(id, closed));
    await this.#sessions.close();
  }

  // --- calls ---------------------------------------------------------------------------------------------------------

  /**
   * @param {number} op
   * @param {Project | -1} target
   * @param {number} timeout
   * @param {number} size
   * @param {number} valueSize
   * @param {number} number
   * @param {number} extra
   * @param {(value: unknown) => void} resolve
   * @param {(error: unknown) => void} reject
   * @param {(value: any) => unknown} decode
   */
  add(op, target, timeout, size, valueSize, number, extra, resolve, reject, decode) {
    const id = ++this.#lastId;
    const project = target === -1 ? this.#cluster : target;
    try {
      const { commands, asBytes, parts } = this.takeRequest(op, size, valueSize, number, extra);
      const call = new Call(commands, timeout || this.timeout, op === Op.TRANSACTION);
      call.hasDefaultTimeout = !timeout;
      if (call.kind === 'write' && !this.#settings.exactlyOnce) {
        call.kind = 'action';
      }
      if (op === Op.NODE_COMMAND && parts[0].length > 0) {
        this.#pin(call, toText(parts[0].subarray(0, -1)));
      }
      const release = this.#admit(id, call, project.pipeline.scope.name);
      this.#order(call, commands, project);
      const isProbe = isOrderProbe(commands[0]);
      const span = trace.isTraced() && new trace.Call(op, project.pipeline.scope.name, trace.textsOf(parts, size), this.#nodes.current);
      /** @param {unknown} [error] */
      const finish = (error) => {
        this.#calls.delete(id);
        release();
        if (span) {
          span.resent(Math.max(0, call.attempts - 1));
          span.end(error);
        }
      };
      this.#supervise(call, () => this.#run(call, project), project.pipeline).then((reply) => decode(toResult(reply, asBytes))).then((value) => {
        finish();
        if (isProbe) {
          this.#nodes.hasAfter = true; // The caller relies on the order at once, even if the level has only just been raised.
        }
        resolve(value);
      }, (error) => {
        finish(error);
        reject(error);
      });
    } catch (error) {
      reject(error);
    }
    return id;
  }

  /**
   * Gives a call its place in the order. An eventual read may miss even completed writes, so it has no order to keep.
   * @param {Call} call
   * @param {(string | Uint8Array)[][]} commands
   * @param {Project} project
   */
  #order(call, commands, project) {
    const { order, scope } = project.pipeline;
    const isEventual = scope.consistency === 'eventual' && call.kind === 'read' && !call.isTransaction;
    if (this.#nodes.hasAfter === false && now() - this.#probedAt > PROBE_INTERVAL_MS) {
      this.#nodes.hasAfter = undefined;
    }
    const takesPart = this.#nodes.hasAfter !== false && this.#settings.exactlyOnce && scope.name !== undefined && !isEventual;
    if (takesPart && order.add(call, commands) && this.#nodes.hasAfter === undefined) {
      project.probing ??= this.#probe(project);
    }
  }

  /**
   * Asks whether the cluster supports AFTER. Each handle asks for itself, because another project may be denied.
   * @param {Project} project
   */
  async #probe(project) {
    const call = Object.assign(new Call([['ONCE', 'ORDERED'].map(fromText)], this.timeout), { kind: 'read' });
    const hasAfter = await this.#supervise(call, () => this.#attempt(call, project.pipeline))
      .then(() => true, (error) => (deniesAfter(error) ? false : undefined));
    project.probing = undefined;
    if (hasAfter !== undefined) {
      this.#nodes.hasAfter = hasAfter;
      this.#probedAt = now();
      project.pipeline.requeueWaiting();
    }
  }

  /**
   * @param {number} id
   * @param {unknown} reason
   */
  abandon(id, reason) {
    const call = this.#calls.get(id);
    if (call !== undefined) {
      this.#running.get(call)?.(reason);
    }
  }

  /**
   * @param {Call} call
   * @param {string} node
   */
  #pin(call, node) {
    call.pinnedNode = this.#nodes.urls.find((url) => url === node || `${url}/` === node);
    call.isAlone = true;
    if (call.pinnedNode === undefined) {
      throw errorOf(1, `the option node must be one of ${this.#nodes.urls.join(', ')}`);
    }
  }

  /**
   * @param {number} id
   * @param {Call} call
   * @param {string} [project]
   */
  #admit(id, call, project) {
    if (this.closed) {
      throw errorOf(4);
    }
    const release = this.#budget.take(project, call.size);
    if (release === null) {
      throw errorOf(3);
    }
    this.#calls.set(id, call);
    return release;
  }

  /**
   * Settles like `work`, unless the deadline, an abort or close() comes first. The call ends in the same step, so a
   * write that was reported as not done cannot be sent afterwards.
   * @param {Call} call
   * @param {() => Promise<unknown>} work
   * @param {Pipeline} [pipeline] in whose order the call has a place
   */
  #supervise(call, work, pipeline) {
    return new Promise((resolve, reject) => {
      // The default timeout should detect a failure, not limit the length of a chain that makes progress.
      const expire = () => {
        const order = call.hasDefaultTimeout ? pipeline?.order : undefined;
        const left = order ? Math.floor(order.progressOf(call) + call.timeout - now()) : 0;
        if (left > 0) {
          cancelTimer = setReplyTimer(expire, left);
        } else {
          order?.stallSuccessors(call);
          fail(call.timeoutError());
        }
      };
      let cancelTimer = setReplyTimer(expire, call.timeout);
      const ending = (/** @type {(value: unknown) => void} */ settle) => (/** @type {unknown} */ value) => {
        if (this.#running.delete(call)) {
          cancelTimer();
          call.end();
          pipeline?.order.remove(call, settle === resolve ? value : undefined);
          settle(value);
        }
      };
      const fail = ending(reject);
      this.#running.set(call, fail);
      work().then(ending(resolve), fail);
    });
  }

  /**
   * @param {Call} call
   * @param {Project} project
   */
  async #run(call, { pipeline, firstUse, probing }) {
    const { name = '' } = pipeline.scope;
    const recover = firstUse?.begin(call.timeout);
    if (this.#gate.blocks(name)) {
      await new Promise((resolve) => this.#gate.delay(name, call.timeout, resolve));
    }
    if (pipeline.order.isScriptInChain(call)) {
      await probing;
      call.kind = this.#nodes.hasAfter ? 'write' : call.kind;
    }
    for (;;) {
      try {
        return await this.#attempt(call, pipeline);
      } catch (error) {
        if (recover === undefined || call.isOver || !(error instanceof KvError)) {
          throw error;
        }
        // A write keeps its number, because an earlier attempt may still arrive after the creation.
        if (error.outcome === 'unknown' && call.failure?.prefix === 'NOPROJECT' && call.once !== undefined) {
          await recover(call.failure.toError()).catch(() => Promise.reject(error));
        } else {
          await recover(error);
        }
      }
    }
  }

  /**
   * @param {Call} call
   * @param {Pipeline} pipeline
   * @returns {Promise<unknown>}
   */
  async #attempt(call, pipeline) {
    for (;;) {
      if (call.kind === 'write') {
        await this.#sessions.number(call, pipeline);
      }
      if (call.isOver) {
        return undefined;
      }
      try {
        const sentAt = now();
        call.attempts++;
        const reply = await pipeline.send(call);
        call.cancelAttempt = undefined;
        if (!call.omitsNumber) {
          call.once?.session.noteUse(sentAt);
        }
        if (call.isNumberedForOrder) {
          call.once?.session.noteResult(sizeOf(reply));
        }
        return reply;
      } catch (error) {
        const failure = /** @type {Failure} */ (error);
        if (failure.isOutOfOrder) {
          call.noteFailure(failure, this.#nodes.urls.length);
          continue; // The pipeline holds the call until its predecessor is sent again.
        }
        if (failure.prefix === 'NOSESSION' && this.#nodes.hasAfter) {
          this.#nodes.hasAfter = undefined; // A restore ends every session, and may have lowered the feature level.
          void this.#probe({ pipeline }); // Until the answer, each call of a chain takes its own request.
        }
        if (call.sentTo !== undefined && (failure.isTransient || failure.isMisconfigured)) {
          pipeline.avoid(call.sentTo);
        }
        call.noteFailure(failure, this.#nodes.urls.length);
      }
      await backOff(call.attempts);
    }
  }

  // --- watches -------------------------------------------------------------------------------------------------------

  /**
   * @param {Project} project
   * @param {string} prefix
   * @param {number} from
   * @param {boolean} isBarrier
   */
  openWatch({ pipeline: { scope } }, prefix, from, isBarrier) {
    if (fromText(prefix).length > WATCH_PREFIX_MAX) {
      throw errorOf(1);
    }
    const id = ++this.#lastId;
    const stream = new ChangeStream(this.#nodes, scope, prefix, from, (type, index, kind = '', key = '') => {
      this.#gate.remove(id);
      this.watches.get(id)?.told(type, [0, index, kind, key]);
    });
    this.#streams.set(id, stream);
    if (isBarrier) {
      this.#gate.add(id, scope.name ?? '');
    }
    stream.run(this.#settings.stallTimeout).catch((error) => this.#endWatch(id, error));
    return id;
  }

  /** @param {number} id */
  closeWatch(id) {
    this.#gate.remove(id);
    this.#streams.get(id)?.close();
    this.#streams.delete(id);
  }

  /**
   * @param {number} id
   * @param {{ code?: string, message: string }} error
   */
  #endWatch(id, { code = 'INVALID', message }) {
    this.watches.get(id)?.told(EventType.END, [ERROR_NUMBERS.get(code), 0, '', '', message]);
  }
}

module.exports = { FetchLink };
