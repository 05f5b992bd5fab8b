// Generated from protocol/project_settings.def. Each row is a property of limits() and setLimits(), with the field of
// PROJECT LIMITS, the keyword of PROJECT SET-LIMITS, the feature level that a change requires, and the kind of value. A
// boolean also has its default, which is null if each node's configuration decides.
//
//   UPDATE_DOCS=1 build/tests/unit/test_project_settings      rewrites the list
'use strict';

/** @type {Record<string, [field: string, keyword: string, level: number, kind: 'number' | 'choice' | 'boolean' | 'byDatabase', fallback?: boolean | null]>} */
module.exports = {
  // In the order of the definitions.
  requestsPerSecond: ['requests_per_second', 'rate', 5, 'number'],
  maxConnections: ['max_connections', 'connections', 5, 'number'],
  state: ['state', 'state', 5, 'choice'],
  scriptTimeMs: ['script_time_ms', 'script-time', 6, 'number'],
  maxWork: ['max_work', 'work', 6, 'number'],
  clusterEnabled: ['cluster_enabled', 'cluster-enabled', 6, 'boolean', null],
  redeliver: ['redeliver', 'redeliver', 6, 'boolean', false],
  maxmemoryPolicy: ['maxmemory_policy', 'maxmemory-policy', 6, 'byDatabase'],

};
