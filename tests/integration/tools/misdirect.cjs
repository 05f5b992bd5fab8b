// Plants bugs in the Node.js package for test_chaos_tenants.py. In each host, one read, one write and one failing script
// go to another project, and one event also reaches another project's watch. Some unawaited writes are held back.
const { Batch } = require('../../../client/nodejs/lib/batch.js');
const { Kv } = require('../../../client/nodejs/lib/kv.js');
const { Watch } = require('../../../client/nodejs/lib/watch.js');

const requests = new Set([/GET.{4}owner$/s, /SUM.{4}tenant-[69]#1:pay/s, /raised by/]);
const { enqueue, openProject } = /** @type {any} */ (Batch.prototype);
const { told } = /** @type {any} */ (Watch.prototype);
const victims = new Map();
let lastKey = '';
let isDone = false;

Batch.prototype.openProject = function (options, makeKv) {
  return openProject.call(this, options, (number) => {
    const kv = makeKv(number);
    // These tenants are never suspended or deleted.
    if (/^tenant-[12]\d$/.test(options.name)) victims.set(this, { number, kv });
    return kv;
  });
};

Batch.prototype.enqueue = function (op, id, project, ...rest) {
  const victim = victims.get(this);
  const text = this.arena.toString('latin1', this.mark, this.used);
  const pattern = [...requests].find((each) => each.test(text));
  if (pattern && victim && victim.kv.name !== this.projects[project]) {
    requests.delete(pattern);
    project = victim.number;
  }
  enqueue.call(this, op, id, project, ...rest);
};

Watch.prototype.told = function (type, [error, index, kind, key, message]) {
  if (!isDone && key.includes(':event:')) {
    isDone = lastKey !== '' && lastKey.split(':')[0] !== key.split(':')[0];
    if (isDone) told.call(this, type, [error, index, kind, lastKey, message]);
    lastKey = key;
  }
  told.call(this, type, [error, index, kind, key, message]);
};

const { rawAccess } = Kv;
Kv.rawAccess = (kv) => {
  const access = rawAccess(kv);
  const holdBack = (send) => async (words, ...rest) => {
    if (/^ATOMIC.*:order:/.test(words.join())) await kv.has('owner');
    return send(words, ...rest);
  };
  return { ...access, command: holdBack(access.command), relay: holdBack(access.relay) };
};
