'use strict';

require('./bundle.js');
const { KvError } = require('./errors.js');
const { createMemoryKv } = require('./memory.js');
const { addon } = require('./native.js');
const { connect } = require('./connect.js');

module.exports = { connect, createMemoryKv, KvError, version: addon.version };
