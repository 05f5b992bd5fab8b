#include "client/cli/commands.h"
#include "formats/prefix_usage.h"

#define KEY_BASE64                                                                                 \
    { "key-base64", 'b', NULL, NULL, "decode keys on the command line from base64" }
#define DATABASE                                                                                   \
    { "db", 0, "NUMBER", NULL, "use this database, from 0 to 15; default 0" }
#define ONLY_DATABASE                                                                              \
    { "db", 0, "NUMBER", NULL, "use only this database, from 0 to 15; default: all" }

const struct option common_options[] = {
    {"json", 'j', NULL, NULL, "print results as JSON"},
    {"quiet", 'q', NULL, NULL, "suppress progress and notes on standard error"},
    {"config", 0, "FILE", "@file",
     "read settings from this file; default ~/.config/invoke-kv.conf, or "
     "/etc/invoke-kv/client.conf"},
    {"help", 'h', NULL, NULL, "print help for the program or for a command"},
    {"version", 'V', NULL, NULL, "print the version"},
    {NULL, 0, NULL, NULL, NULL}};

const struct exit_meaning exit_meanings[] = {
    {EXIT_OK, "success; for cluster status: the cluster is healthy"},
    {EXIT_NEGATIVE_RESULT,
     "the key or project does not exist, a condition was not met, or a prompt was "
     "declined; for import from a server: some keys were skipped; for import and project restore: "
     "eviction may have removed imported keys; for cluster status: the "
     "cluster is degraded, but every shard has a leader"},
    {EXIT_USAGE, "invalid usage or settings"},
    {EXIT_REFUSED, "the server refused the request because of a quota, limit, permission or token"},
    {EXIT_UNREACHABLE,
     "the request timed out and had no effect; for cluster status: a shard is unavailable"},
    {EXIT_OUTCOME_UNKNOWN, "a write received no reply and may or may not have taken effect"},
    {EXIT_LOCAL_ERROR, "a file could not be read or written, or its contents are invalid"},
    {EXIT_INTERRUPTED, "interrupted by SIGINT or SIGTERM"},
    {0, NULL}};

/* The options that `import` and `compare` pass to source_options_read(). */
/* clang-format off */
#define REDIS_SOURCE_OPTIONS                                                                       \
    {"source-db", 0, "NUMBER", NULL, "read only this database of Redis"},                          \
    {"single-node", 0, NULL, NULL, "read only the named primary of a Redis Cluster"},              \
    {"allow-stale", 0, NULL, NULL, "accept a Redis replica that is cut off from its primary"},     \
    {"source-ca-file", 0, "FILE", "@file", "CA certificates to trust for Redis (PEM)"},            \
    {"source-cert-file", 0, "FILE", "@file", "client certificate for Redis (PEM)"},                \
    {"source-key-file", 0, "FILE", "@file", "private key of --source-cert-file"}
/* clang-format on */

const struct command command_table[] = {
    {"get",
     "KEY",
     "print the value of a key",
     "Writes the value to standard output. On a terminal, unprintable bytes are escaped and a "
     "newline is added. A file or pipe receives the exact bytes.\n\n"
     "Exits with status 1 if the key does not exist or has expired.",
     1,
     1,
     run_get,
     NULL,
     {KEY_BASE64, DATABASE}},
    {"set",
     "KEY [VALUE]",
     "set the value of a key",
     "Takes the value from the argument, from --file, or from standard input.\n\n"
     "Exits with status 1 if a condition was not met and nothing was stored.",
     1,
     2,
     run_set,
     NULL,
     {KEY_BASE64,
      DATABASE,
      {"file", 'f', "FILE", "@file", "take the value from this file; - is standard input"},
      {"ttl", 0, "TIME", NULL, "the key expires after this time, such as 90s, 5m, 12h or 1h30m"},
      {"keep-ttl", 0, NULL, NULL, "keep the key's current expiry"},
      {"if-missing", 0, NULL, NULL, "set only if the key does not exist"},
      {"if-exists", 0, NULL, NULL, "set only if the key exists"},
      {"if-version", 0, "NUMBER", NULL,
       "set only if the key has this version; 0 means that it does not exist"}}},
    {"type",
     "KEY",
     "print the type of a key",
     "Prints string, hash, list, set, zset, stream or queue. Exits with status 1 if the key does "
     "not exist.",
     1,
     1,
     run_type,
     NULL,
     {KEY_BASE64, DATABASE}},
    {"elements",
     "KEY",
     "print the elements of a collection",
     "Prints one element per line, with tabs between its parts, such as a field and its value. "
     "With --json, prints one object per page of 1000 elements. A note says if the collection "
     "changed between two pages.\n\n"
     "Exits with status 1 if the key does not exist.",
     1,
     1,
     run_elements,
     NULL,
     {KEY_BASE64,
      DATABASE,
      {"limit", 'n', "NUMBER", NULL, "stop after this many elements, and print a cursor"},
      {"after", 0, "CURSOR", NULL, "continue where an earlier command with --limit stopped"}}},
    {"has",
     "KEY",
     "check whether a key exists",
     "Prints true and exits with status 0, or prints false and exits with status 1.",
     1,
     1,
     run_has,
     NULL,
     {KEY_BASE64, DATABASE}},
    {"delete",
     "KEY...",
     "delete keys",
     "Deletes the keys atomically and prints how many existed. Exits with status 1 if none did.",
     1,
     -1,
     run_delete,
     NULL,
     {KEY_BASE64, DATABASE}},
    {"clear",
     "",
     "delete all keys of the project",
     "Deletes all keys atomically. Asks for confirmation unless --yes is given.",
     0,
     0,
     run_clear,
     NULL,
     {ONLY_DATABASE, {"yes", 'y', NULL, NULL, "do not ask for confirmation"}}},
    {"list",
     "[PREFIX]",
     "list the keys, or those that begin with PREFIX",
     "Prints one key per line, in byte order and without duplicates. Keys that are created or "
     "deleted during the listing may or may not appear.",
     0,
     1,
     run_list,
     NULL,
     {KEY_BASE64,
      DATABASE,
      {"limit", 'n', "NUMBER", NULL, "stop after this many keys"},
      {"types", 0, NULL, NULL, "print each key's type and a tab before its name"},
      {"null", '0', NULL, NULL, "end each key with a NUL byte instead of a newline"}}},
    {"incr",
     "KEY [NUMBER]",
     "increment a counter and print the result",
     "A missing key counts as 0. NUMBER defaults to 1 and may be negative. The increment is never "
     "applied twice, even if a node or connection fails.",
     1,
     2,
     run_incr,
     NULL,
     {KEY_BASE64, DATABASE}},
    {"atomic",
     "PART...",
     "check, read and write several keys atomically",
     "Each part is one step of the atomic operation: check KEY VERSION, equal KEY VALUE, get KEY, "
     "set KEY VALUE [px MILLISECONDS | "
     "keepttl], sum KEY NUMBER, del KEY, expire KEY px MILLISECONDS and persist KEY, such as:\n\n"
     "invoke-kv atomic check stock 412 sum stock -2 set order:7 apples\n\n"
     "Prints a line for each part except checks: the key's version (0 if it is missing), followed "
     "by the value for get. If a check fails, nothing is changed and the exit status is 1. A "
     "VERSION of 0 stands for a missing key.",
     2,
     -1,
     run_atomic,
     NULL,
     {DATABASE}},
    {"ttl",
     "KEY",
     "print the time to live of a key",
     "Prints the remaining milliseconds, or \"never\". Exits with status 1 if the key does not "
     "exist.",
     1,
     1,
     run_ttl,
     NULL,
     {KEY_BASE64, DATABASE}},
    {"usage",
     "",
     "show the project's size, or its usage by day",
     "Prints the project's key count, size, quota, shard and leader. With --from, --to or --csv, "
     "prints its requests, traffic and stored size for each UTC day instead. The cluster keeps 62 "
     "days, even for a deleted project.",
     0,
     0,
     run_usage,
     NULL,
     {{"from", 0, "DATE", NULL, "first day, such as 2026-12-01; default: the oldest one"},
      {"to", 0, "DATE", NULL, "last day; default: today"},
      {"csv", 0, NULL, NULL, "print the days as CSV"}}},
    {"slowlog",
     "",
     "show the project's slow operations",
     "Lists operations on any node that took at least slowlog_ms, newest first. Each line has the "
     "time, the duration, the node that the client was connected to and the command. Long values "
     "are truncated.",
     0,
     0,
     run_slowlog,
     NULL,
     {{"limit", 'n', "NUMBER", NULL, "number of entries to show; default 20"},
      {"scripts", 0, NULL, NULL, "show the source of each script with its newest entry"}}},
    {"hotkeys",
     "",
     "show the project's most requested keys",
     "Prints requests per second over the last minute, estimated from samples on all nodes.",
     0,
     0,
     run_hotkeys,
     NULL,
     {{"limit", 'n', "NUMBER", NULL, "number of entries to show; default 20"}}},
    {"prefixes",
     "[PREFIX]",
     "show which key prefixes use the most space",
     "Scans the keys of all databases without reading their values, and groups them by their text "
     "up to the first separator. Prints each group's number of keys, its size as the quota counts "
     "it, and the share of its keys that have no TTL. To break a group down, pass its PREFIX.",
     0,
     1,
     run_prefixes,
     NULL,
     {KEY_BASE64,
      ONLY_DATABASE,
      {"separators", 0, "TEXT", NULL,
       "the characters that can end a prefix; default " PREFIX_SEPARATORS},
      {"limit", 'n', "NUMBER", NULL, "number of prefixes to show; default 20"}}},
    {"watch",
     "[PREFIX]",
     "stream changes to keys",
     "Prints a line for each change, with its index, its kind (set, del, expired, expire, persist, "
     "clear, or change for the elements of a collection) and the key, until interrupted. If a node "
     "fails, the watch resumes on another node "
     "without losing or repeating changes. If the required history is no longer available, a "
     "\"gap\" line marks the missed changes.",
     0,
     1,
     run_watch,
     NULL,
     {KEY_BASE64,
      DATABASE,
      {"from", 0, "INDEX", NULL,
       "resume after this log index, as printed by an earlier watch; default: only new changes"},
      {"count", 'n', "NUMBER", NULL, "exit after this many changes"},
      {"for", 0, "TIME", NULL, "exit after this duration"}}},
    {"export",
     "[FILE]",
     "write all keys to a file",
     "Writes to standard output if FILE is omitted. FILE is replaced atomically when the export is "
     "complete.\n\n"
     "The object format is one JSON object that maps keys to values, as exported by the Invoke "
     "platform's admin interface. "
     "It omits expiry times with a warning, and fails with exit status 6 if a value is not JSON or "
     "a key is not UTF-8. The lines format preserves everything, including collections and "
     "several databases. "
     "The csv format has the columns key, value and ttl_ms, and requires UTF-8. The resp format "
     "holds commands for redis-cli --pipe.\n\n"
     "Each key appears once, in byte order, and is read atomically with its expiry. The export is "
     "not a snapshot: concurrent writes may or may not be included. With --consistent it is one. "
     "That needs a role that can take backups, the invoke-kvd program, and space for two copies of "
     "the project's shard in TMPDIR.",
     0,
     1,
     run_export,
     "@file",
     {{"format", 'f', "FORMAT", "object lines csv resp",
       "object, lines, csv or resp; default: from the file extension (.jsonl, .ndjson, .csv, "
       ".resp), otherwise "
       "object"},
      {"prefix", 0, "PREFIX", NULL, "export only keys with this prefix"},
      ONLY_DATABASE,
      {"consistent", 0, NULL, NULL, "export a snapshot, which is consistent during writes"},
      {"program", 0, "FILE", "@file", "path of invoke-kvd for --consistent; default: search PATH"},
      {"allow-torn", 0, NULL, NULL,
       "mark a large collection that keeps changing as torn, instead of failing"},
      {"progress", 0, "WHEN", "auto always never",
       "how to show progress: auto (default) draws a bar on a terminal and prints lines otherwise, "
       "always draws a bar, never shows nothing"}}},
    {"compare",
     "URL",
     "compare the project with a running Redis",
     "Compares keys, types, values, expiry times and consumer groups, and prints one line for each "
     "key that differs. Exits with status 1 if there is any. Neither side should be written "
     "meanwhile.\n\n"
     "The URL has the same form as for import. Without a database in the URL or --db, all "
     "databases are compared.",
     1,
     1,
     run_compare,
     NULL,
     {{"match", 0, "PATTERN", NULL, "compare only the keys that match this glob pattern"},
      {"db", 0, "NUMBER", NULL, "compare this database of the project with that of the URL"},
      {"keyv", 0, "KIND", "prefixes projects kv",
       "convert the keys and values of Redis as import --keyv does before comparing them"},
      REDIS_SOURCE_OPTIONS,
      {"ttl-tolerance", 0, "TIME", NULL, "accepted difference between expiry times; default 5s"},
      {"progress", 0, "WHEN", "auto always never", "how to show progress, as for export"}}},
    {"import",
     "[FILE | URL]",
     "read keys from a file, or from a running Redis",
     "Reads standard input if FILE is omitted or is -. Accepts the output of export and exports "
     "from the Invoke platform's admin interface. In the object format, each value is stored as "
     "its JSON text. Memory use "
     "depends on the largest value, not on the file size, except for Deno KV and tables with a "
     "namespace column (see --max-keys).\n\n"
     "The merge strategy (the default) adds and overwrites keys in file order, in batches of up to "
     "1000. If it is interrupted, earlier batches remain stored, and it is safe to run again.\n\n"
     "The replace strategy atomically replaces all keys of the project with those in the file. If "
     "it fails, skips a key or finds none, the project keeps its old keys.\n\n"
     "Tables can be CSV with any separator (csv), the output of PostgreSQL's COPY (copy), or a "
     "dump from sqlite3, pg_dump, mysqldump or phpMyAdmin (sql; use mysql for a MySQL dump that "
     "does not identify itself). A table has either two columns, or columns named key, value and "
     "optionally ttl_ms. Other columns are reported and ignored. Values written by Keyv keep their "
     "expiry.\n\n"
     "Cloudflare files for `wrangler kv bulk put` are detected automatically; the output of "
     "`wrangler kv bulk get` needs --format wrangler. Deno KV exports in JSON lines are also "
     "accepted, as is its database: sqlite3 FILE .dump | invoke-kv import --table kv. The parts of "
     "Deno keys are joined with colons. Two different keys that would get the same name are "
     "reported as a conflict.\n\n"
     "With redis://[USER:PASSWORD@]HOST[:PORT][/DB], rediss:// for TLS, or unix:///PATH[?db=DB], "
     "the command copies the keys and expiry times of a running Redis, Valkey or KeyDB server, "
     "and follows changes until you press Ctrl-C. Stop the server's writers first. The command "
     "then reports whether the copy is complete, and exits with status 1 if it skipped keys, or if "
     "the server is still being written or is a replica that is cut off from its primary. "
     "A URL without DB copies databases 0 to 15, and any node of a Redis Cluster stands for all of "
     "its primaries. "
     "Pass the password in "
     "REDISCLI_AUTH, because other users can see the command line.\n\n"
     "An RDB file, an append-only file or an append-only directory is read by running the "
     "installed redis-server or valkey-server on it. Any FILE may be compressed with gzip, zstd, "
     "xz, bzip2 or lz4.",
     0,
     1,
     run_import,
     "@file",
     {{"strategy", 0, "STRATEGY", "merge replace",
       "merge (default) adds and overwrites keys; replace also deletes all other keys of the "
       "project"},
      {"format", 'f', "FORMAT", "auto object lines csv copy sql mysql wrangler",
       "input format; auto (default) detects it from the file's name and contents"},
      {"encoding", 0, "NAME", NULL,
       "encoding of a file that is not UTF-8 or UTF-16, such as windows-1252"},
      {"table", 0, "NAME", NULL, "the table to read from an SQL dump; default keyv"},
      {"keyv", 0, "KIND", "prefixes projects kv",
       "how to import Keyv data: prefixes keeps keys unchanged; projects imports the namespace "
       "named like the project and removes the prefix; kv also removes Keyv's JSON wrapper from "
       "the values, so that kv.get() can read them"},
      {"db", 0, "NUMBER", NULL, "import into this database; default: the databases of the source"},
      {"dry-run", 0, NULL, NULL, "list the rows that would be refused, and store nothing"},
      {"ignore-quota", 0, NULL, NULL,
       "let a replacement exceed the quota; requires the admin or platform role"},
      {"all-projects", 0, NULL, NULL,
       "with --keyv kv or projects: import each namespace into the project of the same name, and "
       "create missing projects"},
      {"skip-refused", 0, NULL, NULL,
       "report the refused rows of a file and merge the others, or let Redis replace the project's "
       "keys although some are skipped; the exit code is then 1"},
      {"allow-empty", 0, NULL, NULL, "let a source without keys replace the project's keys"},
      {"match", 0, "PATTERN", NULL,
       "when importing from Redis: copy only keys that match this pattern, such as 'session:*'"},
      REDIS_SOURCE_OPTIONS,
      {"max-keys", 0, "NUMBER", NULL,
       "how many keys of a running Redis to track (default 100000000), or of a file to check for "
       "conflicts (default 10000000), at up to 28 bytes of memory each"},
      {"quiet-period", 0, "TIME", NULL,
       "how long Redis must receive no writes before the copy counts as complete; default 2s"},
      {"within", 0, "TIME", NULL,
       "how long to wait for a quiet period; default: 1h after Ctrl-C on a terminal, otherwise one "
       "attempt"},
      {"reconnect", 0, "TIME", NULL, "how long to wait for a lost Redis or cluster; default 5m"},
      {"notifications", 0, "MODE", "enable assume",
       "for a Redis without CLIENT TRACKING: enable keyspace notifications during the import, or "
       "assume that they are enabled"},
      {"until-caught-up", 0, NULL, NULL,
       "when importing from Redis: exit when the copy is complete instead of following changes"},
      {"yes", 'y', NULL, NULL, "do not ask for confirmation before replacing the project's keys"},
      {"progress", 0, "WHEN", "auto always never",
       "how to show progress: auto (default) draws a bar on a terminal and prints lines otherwise, "
       "always draws a bar, never shows nothing"}}},
    {"backup",
     "DIR | TARGET",
     "back up all shards of a running cluster",
     "Creates a backup in DIR, which must not already contain one. The backup has a consistent "
     "snapshot of each shard, and a manifest with checksums, backup.json, which is written last. "
     "Shards are copied from an up-to-date follower if possible, and from another node if that "
     "fails. Use restore to create a cluster from the backup.\n\n"
     "TARGET is a backup target that stores the backups of one or more clusters: file:///DIR, or "
     "s3://BUCKET/PREFIX?endpoint=https://HOST&region=REGION. S3 access keys come from "
     "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or from &credentials=FILE. Add &key_file=FILE "
     "to encrypt. TARGET can also be a settings file that names the target, such as "
     "/etc/invoke-kv/backup.conf.\n\n"
     "--verify checks an existing backup, or the newest backup in a target, without contacting the "
     "cluster. Like a restore, it needs --cluster if the target has several histories of a cluster "
     "and none continues the others.",
     1,
     1,
     run_backup,
     "@file",
     {{"verify", 0, NULL, NULL, "check the sizes and checksums of an existing backup"},
      {"cluster", 0, "NAME[-ID]", NULL,
       "with --verify: the cluster or the history to check, if the target has several"},
      {"list", 0, NULL, NULL, "list the backups in a target"},
      {"rate", 0, "SIZE", NULL, "maximum bytes per second to read from the nodes, such as 20MiB"},
      {"check", 0, NULL, NULL,
       "test a settings file: connect to the cluster, then write, read and delete a small file in "
       "the target"},
      {"scheduled", 0, NULL, NULL,
       "run the scheduled job for a settings file: create a backup if one is due and no other host "
       "is creating it, verify it, and delete expired backups"},
      {"now", 0, NULL, NULL, "with --scheduled: run the backup even if it is not due"},
      {"remove-corrupt", 0, NULL, NULL,
       "with a settings file: delete the backups that are marked as corrupt and clear the alert"},
      {"program", 0, "FILE", "@file",
       "with --scheduled: path of invoke-kvd, which verifies the backup; default: search PATH"},
      {"forget", 0, NULL, NULL,
       "clear the backup status and alerts after removing the target from the settings file"},
      {"progress", 0, "WHEN", "auto always never",
       "how to show progress: auto (default) draws a bar on a terminal and prints lines otherwise, "
       "always draws a bar, never shows nothing"}}},
    {"archive",
     "TARGET",
     "archive the Raft log for point-in-time recovery",
     "Copies committed log entries to the backup target every few seconds, which enables "
     "point-in-time recovery with invoke-kvd restore --until. TARGET is the target of the backups: "
     "a directory, a URL or a settings file.\n\n"
     "The invoke-kv-archive service runs this command on every host. One host archives at a time, "
     "and another takes over within seconds if it stops.",
     1,
     1,
     run_archive,
     "@file",
     {{NULL, 0, NULL, NULL, NULL}}},
    {"restore",
     "DIR",
     "create a node's data directory from a backup",
     "Verifies the backup and restores it with invoke-kvd restore. Run it on the node's host as "
     "the node's user. The node must be stopped, and its data directory must be empty or absent. "
     "Restore every node before you start any. The new cluster may have a different name and "
     "different nodes.\n\n"
     "The exit status is that of invoke-kvd: 0 for success, 1 for failure and 78 for an invalid "
     "configuration.",
     1,
     1,
     run_restore,
     "@file",
     {{"node-config", 0, "FILE", "@file", "the node's configuration file"},
      {"program", 0, "FILE", "@file", "path of invoke-kvd; default: search PATH"}}},
    {"queue list",
     "",
     "show the job queues and their counts",
     "Prints the number of due, delayed, active and dead jobs of each queue that has jobs, and how "
     "long its oldest due job has waited.",
     0,
     0,
     run_queue_list,
     NULL,
     {DATABASE}},
    {"queue jobs",
     "NAME",
     "list the jobs or dead letters of a queue",
     "Prints each job's ID, state, used and allowed attempts, payload and last error, separated by "
     "tabs.",
     1,
     1,
     run_queue_jobs,
     NULL,
     {DATABASE,
      {"state", 0, "STATE", "due delayed active dead",
       "list only the due, delayed, active or dead jobs"}}},
    {"queue retry",
     "NAME [ID...]",
     "make dead letters or delayed jobs due now",
     "Without IDs, retries the oldest 1000 dead letters. Prints the number of retried jobs. If "
     "there are none, the exit status is 1.",
     1,
     -1,
     run_queue_retry,
     NULL,
     {DATABASE}},
    {"queue cancel",
     "NAME ID...",
     "remove jobs from a queue",
     "Prints the number of removed jobs. If there are none, the exit status is 1.",
     2,
     -1,
     run_queue_cancel,
     NULL,
     {DATABASE}},
    {"project create",
     "NAME",
     "create a project",
     "With --access, also creates a token and prints it. The token cannot be shown again.",
     1,
     1,
     run_project_create,
     NULL,
     {{"quota", 0, "SIZE", NULL,
       "storage quota, such as 512MiB; default: the server's default_quota"},
      {"access", 0, "ACCESS", "readwrite readonly", "also create a token: readwrite or readonly"},
      {"expires", 0, "TIME", NULL, "the token expires after this time, such as 90d"},
      {"env", 0, NULL, NULL, "print the URL and token for @upstash/redis and @vercel/kv"}}},
    {"project list",
     "",
     "list the names of all projects",
     "",
     0,
     0,
     run_project_list,
     NULL,
     {{NULL, 0, NULL, NULL, NULL}}},
    {"project info",
     "[NAME]",
     "show a project's usage and quota",
     "NAME defaults to the value of --project.",
     0,
     1,
     run_project_info,
     NULL,
     {{NULL, 0, NULL, NULL, NULL}}},
    {"project restore",
     "TARGET PROJECT NEW [KEY...]",
     "restore a project to a point in time",
     "Restores PROJECT from the backup target TARGET into a new project NEW while the cluster is "
     "running. NEW may equal PROJECT if that project was deleted. Tokens are not restored. With "
     "--replace, NEW must exist and keeps its tokens and quota. Keys get the time to live that "
     "they had at the restored time. A failed replacement leaves the old keys. "
     "Before it replaces any key, the command shows the cluster, the time that it reached, and the "
     "number of keys before and after.\n\n"
     "The keys come from the running cluster's own history, which includes the clusters that it "
     "was restored from, up to the point where it branched from them.\n\n"
     "With KEY arguments or --match, only those keys are restored. They overwrite the same keys of "
     "the existing project NEW, whose other keys stay as they are. The command lists the keys, and "
     "exits with status 1 if a KEY or the pattern was not found.\n\n"
     "Run this command on a node's host, as a user who can read the node's configuration. It needs "
     "space for the project's shard in TMPDIR (default /var/tmp). If it fails, it deletes the "
     "project that it created.",
     3,
     -1,
     run_project_restore,
     "@file",
     {{"until", 0, "TIME", NULL,
       "time to restore to, such as '2026-12-20 14:03:07'; default: latest, the end of the "
       "archive"},
      {"quota", 0, "SIZE", NULL, "storage quota of NEW; default: the server's default_quota"},
      {"replace", 0, NULL, NULL, "overwrite the keys of the existing project NEW"},
      {"match", 0, "PATTERN", NULL, "merge the keys that match this glob pattern into NEW"},
      {"only-db", 0, "NUMBER", NULL, "merge keys of this database only; default: of all databases"},
      {"key-base64", 0, NULL, NULL, "the KEY arguments are in base64"},
      {"dry-run", 0, NULL, NULL, "check a merge or a replacement, and store nothing"},
      {"yes", 'y', NULL, NULL, "do not ask for confirmation before replacing the project's keys"},
      {"cluster", 0, "NAME[-ID]", NULL,
       "restore from this cluster or history, as backup --list shows it; default: the running "
       "cluster's own history"},
      {"node-config", 0, "FILE", "@file",
       "the node's configuration file; default: /etc/invoke-kv/invoke-kvd.conf"},
      {"program", 0, "FILE", "@file", "path of invoke-kvd; default: search PATH"}}},
    {"project undo-clear",
     "TARGET PROJECT",
     "bring back the keys that a clear deleted",
     "Finds the latest clear of PROJECT in the archive of the backup target TARGET, and restores "
     "the "
     "keys that it deleted while the cluster is running. Without --at, the search covers at least "
     "the last 24 hours. Keys that were written or deleted after the clear stay as they are, and "
     "the others keep their original expiry times. The command shows what it has found and asks "
     "for confirmation. If it is interrupted, run it again.\n\n"
     "It needs invoke-kvd, a running archiver, and space for the project's shard in TMPDIR "
     "(default /var/tmp).",
     2,
     2,
     run_project_undo_clear,
     "@file",
     {{"at", 0, "TIME", NULL,
       "undo the clear that is nearest to this time, such as that of its audit record"},
      {"wait", 0, "SECONDS", NULL, "how long to wait for the archive to catch up; default 60"},
      {"dry-run", 0, NULL, NULL, "show what would be restored, and store nothing"},
      {"yes", 'y', NULL, NULL, "do not ask for confirmation"},
      {"program", 0, "FILE", "@file", "path of invoke-kvd; default: search PATH"}}},
    {"project delete",
     "NAME",
     "delete a project with its keys and tokens",
     "Asks for confirmation unless --yes is given. Exits with status 1 if the project does not "
     "exist.",
     1,
     1,
     run_project_delete,
     NULL,
     {{"yes", 'y', NULL, NULL, "do not ask for confirmation"}}},
    {"project quota",
     "NAME SIZE",
     "set a project's storage quota",
     "SIZE is a number of bytes with an optional unit, such as 512MiB or 2GiB. A quota below the "
     "current usage deletes nothing, but prevents the project from growing.",
     2,
     2,
     run_project_quota,
     NULL,
     {{NULL, 0, NULL, NULL, NULL}}},
    {"project limits",
     "NAME",
     "show or set a project's limits and state",
     "Changes only what the options name, and prints the result. A LIMIT is a number. The word "
     "default removes the project's own value, except for the state. A read-only or suspended "
     "project keeps its keys and tokens. --maxmemory-policy replaces the policies of all "
     "databases: 1=allkeys-lru makes only database 1 a cache, while a policy without DB= applies "
     "to every database, including those of job queues.",
     1,
     1,
     run_project_limits,
     NULL,
     {
#define VALUE_NUMBER(min, max) "LIMIT", NULL
#define VALUE_CHOICE(words) "VALUE", (words)
#define VALUE_CHOICE_BY_DATABASE(words) "[DB=]VALUE,...", (words)
#define PROJECT_SETTING(id, level, name, option, values, default_, flags, label, help)             \
    {(option), 0, VALUE_##values, (help)},
#include "protocol/project_settings.def"
     }},
    {"project token add",
     "NAME ACCESS",
     "create a token",
     "ACCESS is readwrite or readonly. The token is printed only once, because the cluster stores "
     "only its hash.",
     2,
     2,
     run_token_add,
     NULL,
     {{"expires", 0, "TIME", NULL, "the token expires after this time, such as 90d"},
      {"env", 0, NULL, NULL, "print the URL and token for @upstash/redis and @vercel/kv"}}},
    {"project token list",
     "NAME",
     "list a project's tokens",
     "",
     1,
     1,
     run_token_list,
     NULL,
     {{NULL, 0, NULL, NULL, NULL}}},
    {"project token revoke",
     "NAME ID",
     "revoke a token on all nodes",
     "ID is the number shown by project token list. Exits with status 1 if the token does not "
     "exist.",
     2,
     2,
     run_token_revoke,
     NULL,
     {{NULL, 0, NULL, NULL, NULL}}},
    {"credential create",
     "NAME ROLE",
     "create a named credential",
     "ROLE is admin, platform, backup or monitor. The secret is printed only once, because the "
     "cluster stores only its hash. Use it with --user NAME and --secret-file.\n\n"
     "To rotate a secret, create another credential with the same name, switch the clients to it, "
     "and revoke the old ID.",
     2,
     2,
     run_credential_create,
     NULL,
     {{"expires", 0, "TIME", NULL, "the credential expires after this time, such as 90d"}}},
    {"credential list",
     "",
     "list the named credentials",
     "",
     0,
     0,
     run_credential_list,
     NULL,
     {{NULL, 0, NULL, NULL, NULL}}},
    {"credential revoke",
     "NAME [ID]",
     "revoke a credential and close its connections",
     "Without ID, revokes all credentials with this name. Exits with status 1 if there was none.",
     1,
     2,
     run_credential_revoke,
     NULL,
     {{NULL, 0, NULL, NULL, NULL}}},
    {"cluster status",
     "",
     "show nodes, shards, leaders and lag",
     "Queries the status of every node. Lag is the number of committed log entries that a node has "
     "not yet applied.\n\n"
     "If a node is unreachable from this host, for example through a tunnel, its status comes from "
     "its peers.\n\n"
     "The exit status is 0 if the cluster is healthy, 1 if it is degraded but every shard has a "
     "leader, and 4 if a shard has no leader or no node responds.\n\n"
     "--wait-healthy waits until it is safe to stop one node: all members are ready and connected "
     "to each other, and all voters have caught up. On timeout it prints the remaining problems "
     "and exits with status 1 or 4.",
     0,
     0,
     run_cluster_status,
     NULL,
     {{"watch", 'w', NULL, NULL, "refresh the status until interrupted"},
      {"interval", 'i', "TIME", NULL, "refresh interval for --watch; default 2s"},
      {"count", 'n', "NUMBER", NULL, "with --watch: exit after this many refreshes"},
      {"wait-healthy", 0, NULL, NULL, "wait until it is safe to stop one node"},
      {"within", 0, "TIME", NULL, "timeout for --wait-healthy; default 60s"}}},
    {"cluster plan",
     "",
     "show replica placement and pending moves",
     "The replicas setting determines how many nodes store each shard. This command shows each "
     "node's zone and its current and planned shards, followed by the pending moves with their "
     "reasons and anything that blocks them. It changes nothing: the cluster moves replicas "
     "automatically.",
     0,
     0,
     run_cluster_plan,
     NULL,
     {{NULL, 0, NULL, NULL, NULL}}},
    {"cluster add",
     "ID",
     "add a node to the cluster",
     "First add a node line for the new node to every node's configuration, and start it with an "
     "empty data directory and join = yes. The command waits until the node votes in every shard "
     "or, if replicas is set, until it has caught up with shard 0, which every node replicates. "
     "Adding a drained node cancels "
     "its drain. The command is idempotent. On timeout it exits with status 1, and the change "
     "continues in the background.",
     1,
     1,
     run_cluster_add,
     NULL,
     {{"within", 0, "TIME", NULL, "how long to wait; default 10m"}}},
    {"cluster drain",
     "ID",
     "move all shards away from a node",
     "Requires the replicas setting, and at least that many other nodes. Waits until the node "
     "stores only its non-voting replica of shard 0. The node remains a member and keeps serving "
     "clients. Use cluster add to cancel the drain. The command is idempotent. On timeout it exits "
     "with status 1, and the drain continues in the background.",
     1,
     1,
     run_cluster_drain,
     NULL,
     {{"within", 0, "TIME", NULL, "how long to wait; default 1h"}}},
    {"cluster remove",
     "ID",
     "remove (decommission) a node",
     "All other voters must be connected. The node transfers its leaderships and, if replicas is "
     "set, its shards move to other nodes. The command waits until the node has left every shard. "
     "You can then stop the node.",
     1,
     1,
     run_cluster_remove,
     NULL,
     {{"within", 0, "TIME", NULL,
       "how long to wait; default 2m, or 1h if the replicas setting is in effect"}}},
    {"cluster replace",
     "ID",
     "let a node that lost its disk rejoin with an empty data directory",
     "The node must be stopped, and all other nodes must be up. When the command returns, start "
     "the node with an empty data directory, and run cluster status --wait-healthy.",
     1,
     1,
     run_cluster_replace,
     NULL,
     {{"within", 0, "TIME", NULL, "how long to wait; default 60s"}}},
    {"cluster recover",
     "",
     "recover shards that have lost their quorum or all intact replicas",
     "Shows a plan and exits with status 1. With --confirm, permanently fences all nodes that are "
     "down, and restarts each such shard from its best surviving copy. This can lose acknowledged "
     "writes. To use --from, run the command on the host of a surviving node.",
     0,
     0,
     run_cluster_recover,
     NULL,
     {{"confirm", 0, "PLAN", NULL, "carry out the plan with this ID"},
      {"from", 0, "TARGET", "@file", "also consider this backup, or this target and its archive"},
      {"until", 0, "TIME", NULL, "replay the archive up to this time; default: latest"},
      {"allow-empty", 0, NULL, NULL, "restart a shard without data if no copy survives"},
      {"discard", 0, NULL, NULL, "discard the operation at which a shard has halted"},
      {"node-config", 0, "FILE", "@file",
       "the node's configuration file; default: /etc/invoke-kv/invoke-kvd.conf"},
      {"program", 0, "FILE", "@file", "path of invoke-kvd; default: search PATH"},
      {"within", 0, "TIME", NULL, "how long to wait; default 1h"}}},
    {"cluster transfer",
     "SHARD",
     "transfer the leadership of a shard to another node",
     "SHARD is a shard number or all. If the replicas setting is in effect and --to is given, all "
     "means the shards in which that node is a voter. Automatic leader balancing then pauses for "
     "ten minutes, or until you run "
     "cluster rebalance.",
     1,
     1,
     run_cluster_transfer,
     "all",
     {{"to", 0, "ID", NULL, "node ID of the new leader; default: chosen automatically"},
      {"from", 0, "ID", NULL, "transfer only the shards that this node leads"},
      {"within", 0, "TIME", NULL, "how long to retry the transfer; default 30s"}}},
    {"cluster rebalance",
     "",
     "return leaderships to their preferred nodes; moves no data",
     "",
     0,
     0,
     run_cluster_rebalance,
     NULL,
     {{NULL, 0, NULL, NULL, NULL}}},
    {"cluster split",
     "SHARD",
     "split a shard in two",
     "Splits the shard online into halves by size, or by hash slots if it is empty. Waits for any "
     "earlier split and then for this one to finish. A split cannot be undone.",
     1,
     1,
     run_cluster_split,
     NULL,
     {{"within", 0, "TIME", NULL, "how long to wait; default 60s"}}},
    {"cluster isolate",
     "PROJECT",
     "move a project to a dedicated shard",
     "Moves the project's hash slot, including any other projects in that slot, to a new shard. "
     "The "
     "project need not exist yet. Waits like cluster split, and does nothing if the slot is "
     "already isolated.",
     1,
     1,
     run_cluster_isolate,
     NULL,
     {{"within", 0, "TIME", NULL, "how long to wait; default 60s"}}},
    {"cluster level",
     "[LEVEL]",
     "show the feature level, or finalize an upgrade",
     "A new release uses its new formats only after its feature level is enabled, which finalizes "
     "the upgrade. Until then you can roll back each node; afterwards you can only restore a "
     "backup. Once all members are upgraded, pass LEVEL to finalize immediately. By default the "
     "upgrade finalizes automatically after 24 hours.",
     0,
     1,
     run_cluster_level,
     NULL,
     {{"after", 0, "TIME", NULL,
       "delay from the last member's upgrade to automatic finalization, or never; the setting "
       "persists"},
      {"within", 0, "TIME", NULL, "how long to wait until every shard uses LEVEL; default 60s"}}},
    {"bench",
     "",
     "measure throughput and latency",
     "Runs concurrent reads and writes, and prints operations per second and latency percentiles. "
     "The keys begin with \"invoke-kv bench \" and are deleted at the end. Use a dedicated "
     "project.",
     0,
     0,
     run_bench,
     NULL,
     {{"duration", 'd', "TIME", NULL, "how long to measure; default 10s"},
      {"parallel", 'P', "NUMBER", NULL, "concurrent requests, 1 to 10000; default 64"},
      {"reads", 'r', "PERCENT", NULL, "percentage of reads, 0 to 100; default 50"},
      {"size", 0, "SIZE", NULL, "value size, up to 1MiB; default 256"},
      {"keys", 'k', "NUMBER", NULL, "number of keys, up to 1000000; default 1000"},
      {"progress", 0, "WHEN", "auto always never",
       "how to show progress: auto (default) draws a bar on a terminal and prints lines otherwise, "
       "always draws a bar, never shows nothing"}}},
    {"completion",
     "SHELL",
     "print a completion script for a shell",
     "SHELL is bash, zsh or fish. For this session: source <(invoke-kv completion bash).",
     1,
     1,
     NULL,
     "bash zsh fish",
     {{NULL, 0, NULL, NULL, NULL}}},
    {"manual",
     "",
     "print the manual page",
     "The output is roff. To read it, run: invoke-kv manual | man -l -",
     0,
     0,
     NULL,
     NULL,
     {{NULL, 0, NULL, NULL, NULL}}},
};

const size_t command_count = sizeof command_table / sizeof command_table[0];
