// Finds the reason code in an error message from a node. docs/reasons.md lists the codes.
'use strict';

/** @type {[RegExp, string][]} Messages that have no tag, as in protocol/health/reasons.def. */
const UNTAGGED = [
  [/^ERR unknown command /, 'unknown_command'],
  [/^ERR unknown subcommand /, 'unknown_subcommand'],
  [/^ERR syntax error$/, 'syntax_error'],
  [/^ERR project '.*' exists already$/s, 'project_exists'],
  [/NOPROJECT there is no /, 'no_project'],
  [/WRONGPASS invalid project-token /, 'wrong_credential'],
  [/^NOAUTH /, 'not_authenticated'],
  [/^ERR '.*' needs feature level /, 'level_required'],
];

/** @type {(message: string) => string | undefined} */
const reasonOf = (message) =>
  / \[([a-z_]+)(?: [a-z_]+=\d+)*\]$/.exec(message)?.[1] ?? UNTAGGED.find(([pattern]) => pattern.test(message))?.[1];

module.exports = { reasonOf };
