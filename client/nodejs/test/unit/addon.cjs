// In the place of the addon (IKV_ADDON): keeps what a batch hands over.
'use strict';

const batches = [];

module.exports = {
  batches,
  keepAlive() {},
  projectClose: () => batches.push('projectClose'),
  watchOpen: () => batches.push('watchOpen'),
  submit(handle, fields, count, arena, used) {
    batches.push({ fields: fields.slice(0, count * 8), bytes: Buffer.from(arena.subarray(0, used)) });
    return 0;
  },
};
