/* clang-format off */

/* The one table of commands: what clients can say, and what that does to a shard. Data only:
 * whoever needs it defines the macros and includes it. docs/architecture.md tells how to add one.
 *
 * COMMAND(name, arity, flags, keys, group, syntax, summary, binding)
 *
 *     name     of a subcommand with that of its container, behind which it stands: "client|id"
 *     arity    as Redis counts: with the name, and that of a subcommand; negative: at least
 *     flags    enum verb_flag: who may give it, and when
 *     keys     where they stand among the words
 *     group    with the first release that has it
 *     binding  SUBMITS(OPERATION, flags): the words are what that operation takes
 *              RUNS(function): a handler in node/commands/ answers, or submits operations
 *
 * WRITE(OPERATION, number, traits, flags, arguments, function)
 * READ(OPERATION, number, traits, flags, arguments, function)
 *
 *     number     stands in the log and in messages between nodes, and so belongs to it for ever;
 *                the next free ones are 40 for a write and 98 for a read
 *     traits     enum operation_trait in node/machine/codec/command.c. SINCE_LEVEL(n): cluster members of
 *                an older release do not know it, so it is refused below that feature level
 *     flags      enum command_flags that it may have
 *     arguments  a letter for each. SUBMITS() makes them of the client's words, which it checks:
 *                k key, v value, i integer, o integer from 0, f number, p pattern. It adds l, the
 *                longest value that may come out: max_value, which may differ between nodes.
 *                Handlers make others: n number, s session of ONCE, c nested command, t salt, h
 *                hash. A condition (IFEQ, IFVER) adds one
 *     function   in node/machine/: carries it out
 *
 * The comment above an operation says what its arguments are, and after the colon what it answers.
 * A number is a u64 of 8 bytes, signed ones in two's complement. A token as argument is four: its
 * number, its enum command_access, a salt of COMMAND_SALT_SIZE bytes and a hash of
 * COMMAND_HASH_SIZE bytes, see node/machine/catalog/tokens.h; its expiry is the command's. */

#ifndef COMMAND
#define COMMAND(...)
#endif
#ifndef WRITE
#define WRITE(...)
#endif
#ifndef READ
#define READ(...)
#endif

/* First and last key among the words, and the step between them; -1 is the last word. */
#define NO_KEYS AT(0, 0, 0)
#define ONE_KEY AT(1, 1, 1)
#define MANY_KEYS AT(1, -1, 1)
#define KEY_VALUES AT(1, -1, 2)
#define TWO_KEYS AT(1, 2, 1)
#define SUB_KEY AT(2, 2, 1)

#define CONNECTION GROUP("connection", "0.1.0")
#define GENERIC GROUP("generic", "0.1.0")
#define PUBSUB GROUP("pubsub", "0.1.0")
#define SCRIPTING GROUP("scripting", "0.1.0")
#define SERVER GROUP("server", "0.1.0")
#define STRING GROUP("string", "0.1.0")
#define TRANSACTIONS GROUP("transactions", "0.1.0")

/* Commands by name, each with the operations that are its own. */

COMMAND("append", 3, VERB_WRITE | VERB_FAST, ONE_KEY, STRING, "key value",
        "Appends to a value; returns its length", SUBMITS(APPEND, 0))
/* key, value, limit : length of the result */
WRITE(APPEND, 7, COPIES | GROWS, 0, "kvl", apply_append)
COMMAND("asking", 1, VERB_FAST | VERB_CONNECTION, NO_KEYS, CONNECTION, "",
        "Has no effect; accepted for compatibility with Redis clients", RUNS(verb_asking))
COMMAND("atomic", -3, VERB_WRITE | VERB_OWN, SUB_KEY, TRANSACTIONS, "part [part ...]",
        "Checks, reads and writes several keys atomically", RUNS(verb_atomic))
/* its parts, see node/machine/codec/command.h : the number of the first check that does not hold, or an
 * array with an element for each other part: GET_VERSION's answer, or the version of the key that
 * was written, 0 when it is missing now */
WRITE(ATOMIC, 29, GROWS | REPEATS | ALONE | SINCE_LEVEL(3), 0, "c", apply_atomic)
/* key, condition : 1 when it holds, else 0; a part of ATOMIC */
READ(CHECK, 91, ALONE | SINCE_LEVEL(3), CONDITIONS, "k", read_check)
COMMAND("auth", -2, VERB_FAST | VERB_NO_AUTH | VERB_CONNECTION, NO_KEYS, CONNECTION,
        "[project] token", "Authenticates and selects the project of this connection",
        RUNS(verb_auth))
/* number of a token, SHA-256 of its secret : enum command_access */
READ(AUTHENTICATE, 82, ADMINISTERS | ALONE, 0, "nh", read_authenticate)
COMMAND("browse", -2, VERB_READONLY | VERB_OWN, NO_KEYS, GENERIC,
        "prefix [DELIMITER text] [MATCH pattern] [FROM start] [TO end] [COUNT count] [REVERSE] "
        "[VALUES]",
        "Lists keys in order, optionally grouped by a delimiter, with size, time to live and version",
        RUNS(verb_browse))
/* prefix, delimiter, pattern, place to begin at, count : array of the place to go on from, nil at
 * the end, and array of arrays: a folder alone, or a key, the bytes of its value, its milliseconds
 * left (-1: for ever) and its version */
READ(BROWSE, 90, ALONE, 0, "vvpvn", read_browse)
/* the same with a place to end before, empty for none, in front of the count. Backwards the place
 * to go on from is another one to end before. With values each key's stands behind its version */
READ(BROWSE_RANGE, 92, ALONE | SINCE_LEVEL(3), COMMAND_FLAG_REVERSE | COMMAND_FLAG_VALUES, "vvpvvn",
     read_browse)
COMMAND("client", -2, VERB_CONNECTION | VERB_CONTAINER, NO_KEYS, CONNECTION, "subcommand",
        "Connection commands", NEEDS_SUBCOMMAND)
COMMAND("client|getname", 2, VERB_FAST | VERB_CONNECTION | VERB_MONITOR, NO_KEYS, CONNECTION, "",
        "Returns the name of this connection", RUNS(verb_client_getname))
COMMAND("client|help", 2, VERB_FAST, NO_KEYS, CONNECTION, "", "Lists the subcommands",
        RUNS(verb_help))
COMMAND("client|id", 2, VERB_FAST | VERB_MONITOR, NO_KEYS, CONNECTION, "",
        "Returns the ID of this connection", RUNS(verb_client_id))
COMMAND("client|info", 2, VERB_FAST | VERB_MONITOR, NO_KEYS, CONNECTION, "",
        "Describes this connection", RUNS(verb_client_info))
COMMAND("client|list", -2, VERB_ADMIN, NO_KEYS, CONNECTION, "[TYPE type | ID id [id ...]]",
        "Lists this node's client connections, optionally filtered", RUNS(verb_client_list))
COMMAND("client|no-evict", 3, VERB_FAST | VERB_CONNECTION, NO_KEYS, CONNECTION, "ON | OFF",
        "Accepted and without effect: connections are not evicted", RUNS(verb_client_no_evict))
COMMAND("client|setinfo", 4, VERB_FAST | VERB_CONNECTION | VERB_MONITOR, NO_KEYS, CONNECTION,
        "LIB-NAME name | LIB-VER version",
        "Has no effect; accepted for compatibility with Redis clients", RUNS(verb_client_setinfo))
COMMAND("client|setname", 3, VERB_FAST | VERB_CONNECTION | VERB_MONITOR, NO_KEYS, CONNECTION,
        "name", "Sets the name of this connection", RUNS(verb_client_setname))
COMMAND("cluster", -2, VERB_CONTAINER, NO_KEYS, SERVER, "subcommand", "Cluster commands",
        NEEDS_SUBCOMMAND)
COMMAND("cluster|add", 3, VERB_ADMIN | VERB_OWN, NO_KEYS, SERVER, "node-id",
        "Adds a connected node as a learner, then promotes it to a voter",
        RUNS(verb_cluster_add))
COMMAND("cluster|archive", -3, VERB_ADMIN | VERB_OWN | VERB_BACKUP, NO_KEYS, SERVER,
        "STATE | READ shard index | REPORT archiver age gaps target index [index ...]",
        "Reads committed log entries for the archiver", RUNS(verb_cluster_archive))
COMMAND("cluster|backup", -3, VERB_ADMIN | VERB_OWN | VERB_BACKUP, NO_KEYS, SERVER,
        "BEGIN shard | FILES shard | STATE ticket | READ ticket offset | END ticket | "
        "PROVED begun-s size duration-ms | PLAN newest-s next-s | "
        "TROUBLE BACKUP|ARCHIVE host reason | FORGET",
        "Transfers a shard for a backup, and records the backup status", RUNS(verb_cluster_backup))
COMMAND("cluster|drain", 3, VERB_ADMIN | VERB_OWN, NO_KEYS, SERVER, "node-id",
        "Moves all replicas off a node; CLUSTER ADD cancels the drain", RUNS(verb_cluster_drain))
COMMAND("cluster|health", 2, VERB_SERVICE | VERB_OWN | VERB_MONITOR, NO_KEYS, SERVER, "",
        "Returns the latest health report of each node", RUNS(verb_cluster_health))
COMMAND("cluster|help", 2, VERB_FAST, NO_KEYS, SERVER, "", "Lists the subcommands", RUNS(verb_help))
COMMAND("cluster|history", -2, VERB_SERVICE | VERB_OWN | VERB_MONITOR, NO_KEYS, SERVER,
        "[NODE node-id] [FROM unix-ms] [TO unix-ms] [STEP milliseconds]",
        "Returns stored metrics and events, by default for the last hour",
        RUNS(verb_cluster_history))
COMMAND("cluster|info", 2, VERB_MONITOR, NO_KEYS, SERVER, "",
        "Reports whether the project's shard has a leader", RUNS(verb_cluster_info))
COMMAND("cluster|isolate", 3, VERB_ADMIN | VERB_OWN | VERB_ONE_TIME, NO_KEYS, SERVER, "project",
        "Starts moving a project's slot to a dedicated shard; returns its number",
        RUNS(verb_cluster_isolate))
COMMAND("cluster|keyslot", 3, 0, NO_KEYS, SERVER, "key", "Returns the Redis Cluster slot of a key",
        RUNS(verb_cluster_keyslot))
COMMAND("cluster|level", -2, VERB_ADMIN | VERB_OWN | VERB_BACKUP, NO_KEYS, SERVER,
        "[RAISE level | AFTER milliseconds | AFTER NEVER]",
        "Shows the feature level, or controls when an upgrade is finalized",
        RUNS(verb_cluster_level))
COMMAND("cluster|members", 2, VERB_ADMIN | VERB_OWN | VERB_BACKUP, NO_KEYS, SERVER, "",
        "Lists the known nodes and each shard's members", RUNS(verb_cluster_members))
COMMAND("cluster|myid", 2, VERB_MONITOR, NO_KEYS, SERVER, "",
        "Returns this node's Redis Cluster ID", RUNS(verb_cluster_myid))
COMMAND("cluster|nodes", 2, VERB_MONITOR, NO_KEYS, SERVER, "",
        "Lists the nodes that serve the project, in Redis Cluster format", RUNS(verb_cluster_nodes))
COMMAND("cluster|plan", 2, VERB_SERVICE | VERB_OWN | VERB_MONITOR, NO_KEYS, SERVER, "",
        "Returns the replica placement and pending moves", RUNS(verb_cluster_plan))
COMMAND("cluster|rebalance", 2, VERB_ADMIN | VERB_OWN, NO_KEYS, SERVER, "",
        "Transfers the leadership of each shard to its preferred node", RUNS(verb_cluster_rebalance))
COMMAND("cluster|recover", -3, VERB_ADMIN | VERB_OWN | VERB_ONE_TIME, NO_KEYS, SERVER,
        "PLAN [ALLOWEMPTY] | CONFIRM plan | STATUS | PROJECTS shard kind holder cursor",
        "Recovers shards that have lost their quorum; used by invoke-kv cluster recover",
        RUNS(verb_cluster_recover))
COMMAND("cluster|redirect", 3, VERB_FAST | VERB_OWN | VERB_CONNECTION | VERB_MONITOR, NO_KEYS,
        SERVER, "ON | OFF",
        "Makes this connection receive -MOVED redirects to the leader instead of being proxied",
        RUNS(verb_cluster_redirect))
COMMAND("cluster|remove", 3, VERB_ADMIN | VERB_OWN, NO_KEYS, SERVER, "node-id",
        "Permanently removes a node", RUNS(verb_cluster_remove))
COMMAND("cluster|replace", 3, VERB_ADMIN | VERB_OWN | VERB_ONE_TIME, NO_KEYS, SERVER, "node-id",
        "Removes a node that lost its disk from all shards, so that it can rejoin empty",
        RUNS(verb_cluster_replace))
COMMAND("cluster|shards", 2, VERB_MONITOR, NO_KEYS, SERVER, "",
        "Lists the nodes of the project's shard with their health", RUNS(verb_cluster_shards))
COMMAND("cluster|slots", 2, VERB_MONITOR, NO_KEYS, SERVER, "",
        "Returns the leader and replicas of the project's shard", RUNS(verb_cluster_slots))
COMMAND("cluster|slowlog", -2, VERB_SERVICE | VERB_OWN, NO_KEYS, SERVER, "[count]",
        "Lists the latest slow commands of all projects", RUNS(verb_cluster_slowlog))
COMMAND("cluster|split", 3, VERB_ADMIN | VERB_OWN | VERB_ONE_TIME, NO_KEYS, SERVER, "shard",
        "Starts splitting a shard in two; returns the new shard's number", RUNS(verb_cluster_split))
COMMAND("cluster|splits", 2, VERB_SERVICE | VERB_OWN | VERB_MONITOR, NO_KEYS, SERVER, "",
        "Lists the shards created by splits, with their slots", RUNS(verb_cluster_splits))
COMMAND("cluster|topology", 2, VERB_OWN | VERB_MONITOR, NO_KEYS, SERVER, "",
        "Returns the nodes, shards and leaders of the cluster", RUNS(verb_cluster_topology))
COMMAND("cluster|transfer", -3, VERB_ADMIN | VERB_OWN, NO_KEYS, SERVER, "shard [node-id]",
        "Transfers the leadership of a shard that this node leads", RUNS(verb_cluster_transfer))
COMMAND("command", -1, VERB_CONTAINER | VERB_MONITOR, NO_KEYS, SERVER, "[subcommand]",
        "Command introspection", RUNS(verb_command))
COMMAND("command|count", 2, VERB_FAST | VERB_MONITOR, NO_KEYS, SERVER, "",
        "Returns the number of supported commands", RUNS(verb_command_count))
COMMAND("command|docs", -2, VERB_MONITOR, NO_KEYS, SERVER, "[name ...]",
        "Returns the summary and syntax of commands", RUNS(verb_command_docs))
COMMAND("command|help", 2, VERB_FAST, NO_KEYS, SERVER, "", "Lists the subcommands", RUNS(verb_help))
COMMAND("command|info", -2, VERB_MONITOR, NO_KEYS, SERVER, "[name ...]",
        "Returns the arity, flags and key positions of commands", RUNS(verb_command_info))
COMMAND("command|list", -2, VERB_MONITOR, NO_KEYS, SERVER,
        "[FILTERBY PATTERN pattern | ACLCAT category | MODULE name]",
        "Lists the names of the supported commands", RUNS(verb_command_list))
COMMAND("config", -2, VERB_CONTAINER, NO_KEYS, SERVER, "subcommand", "Configuration commands",
        NEEDS_SUBCOMMAND)
COMMAND("config|get", -3, VERB_SETTLED, NO_KEYS, SERVER, "pattern [pattern ...]",
        "Returns settings under their Redis parameter names", RUNS(verb_config_get))
/* the flags of node/machine/catalog/notifications.h, or nil if the project has never set them */
READ(NOTIFICATIONS, 97, ALONE | SINCE_LEVEL(5), 0, "", read_notifications)
COMMAND("config|help", 2, VERB_FAST, NO_KEYS, SERVER, "", "Lists the subcommands", RUNS(verb_help))
COMMAND("config|resetstat", 2, VERB_ADMIN | VERB_ONE_TIME, NO_KEYS, SERVER, "",
        "Sets the counters of INFO stats to zero", RUNS(verb_config_resetstat))
COMMAND("config|set", -4, VERB_ONE_TIME | VERB_SETTLED, NO_KEYS, SERVER,
        "parameter value [parameter value ...]",
        "Sets the project's notify-keyspace-events; other settings are read-only",
        RUNS(verb_config_set))
/* the flags of node/machine/catalog/notifications.h : OK */
WRITE(SET_NOTIFICATIONS, 39, GROWS | ALONE | SINCE_LEVEL(5), 0, "n", apply_set_notifications)
COMMAND("consistency", -1, VERB_FAST | VERB_SETTLED | VERB_OWN | VERB_CONNECTION, NO_KEYS,
        CONNECTION, "[LINEARIZABLE | SESSION [token] | EVENTUAL [MAXSTALE milliseconds]]",
        "Sets or returns the read consistency of this connection", RUNS(verb_consistency))
COMMAND("copy", -3, VERB_WRITE, TWO_KEYS, GENERIC, "source destination [DB 0] [REPLACE]",
        "Copies a key with its expiry", RUNS(verb_copy))
/* key, new key : 1 or 0 */
WRITE(COPY, 14, COPIES | GROWS, COMMAND_FLAG_REPLACE, "kk", apply_copy)
COMMAND("credential", -2, VERB_CONTAINER, NO_KEYS, SERVER, "subcommand",
        "Commands for named credentials", NEEDS_SUBCOMMAND)
COMMAND("credential|create", -4, VERB_WRITE | VERB_ADMIN | VERB_OWN, NO_KEYS, SERVER,
        "name ADMIN | PLATFORM | BACKUP | MONITOR [EXPIRES milliseconds]",
        "Creates a named credential; its secret is shown only once", RUNS(verb_credential_create))
COMMAND("credential|help", 2, VERB_FAST | VERB_OWN, NO_KEYS, SERVER, "", "Lists the subcommands",
        RUNS(verb_help))
COMMAND("credential|list", 2, VERB_READONLY | VERB_ADMIN | VERB_SETTLED | VERB_OWN, NO_KEYS, SERVER,
        "", "Lists the named credentials", RUNS(verb_credential_list))
COMMAND("credential|revoke", -3, VERB_WRITE | VERB_ADMIN | VERB_OWN, NO_KEYS, SERVER, "name [id]",
        "Revokes one or all credentials with this name; returns how many",
        RUNS(verb_credential_revoke))
/* name, token with an enum credential_role as its access; for shard 0 : OK. It lacks GROWS so that
 * a secret can be replaced while disks are nearly full */
WRITE(CREDENTIAL_ADD, 35, EXPIRES | PROJECTLESS | ADMINISTERS | ALONE | SINCE_LEVEL(4), 0,
      "v" TOKEN_ARGS, apply_credential_add)
/* name, ID or 0 for all; for shard 0 : how many were revoked */
WRITE(CREDENTIAL_REVOKE, 36, PROJECTLESS | ADMINISTERS | ALONE | SINCE_LEVEL(4), 0, "vn",
      apply_credential_revoke)
/* digest of the table that the caller has; for shard 0 : the table of node/machine/catalog/credentials.h,
 * or nil if it has that digest */
READ(CREDENTIALS, 94, PROJECTLESS | ADMINISTERS | ALONE | SINCE_LEVEL(4), 0, "n", read_credentials)
COMMAND("dbsize", 1, VERB_READONLY | VERB_FAST | VERB_QUEUED, NO_KEYS, SERVER, "",
        "Returns the number of keys in the project", SUBMITS(DBSIZE, 0))
/* number of live keys of the project */
READ(DBSIZE, 67, IN_MEMORY, 0, "", read_dbsize)
COMMAND("decr", 2, VERB_WRITE | VERB_FAST, ONE_KEY, STRING, "key",
        "Decrements a key's integer value by 1", RUNS(verb_decr))
COMMAND("decrby", 3, VERB_WRITE | VERB_FAST, ONE_KEY, STRING, "key decrement",
        "Decrements a key's integer value by the given amount", RUNS(verb_decrby))
COMMAND("del", -2, VERB_WRITE, MANY_KEYS, GENERIC, "key [key ...]",
        "Deletes keys; returns how many existed", SUBMITS(DELETE, 0))
/* key ... : number of keys that existed */
WRITE(DELETE, 2, REPEATS | IN_MEMORY, 0, "k", apply_delete)
COMMAND("delex", -2, VERB_WRITE | VERB_FAST | VERB_OWN, ONE_KEY, STRING,
        "key [IFEQ value | IFVER version]", "Deletes a key if its value or version matches",
        RUNS(verb_delex))
/* key, condition : 1 or 0 */
WRITE(DELETE_MATCHING, 16, 0, CONDITIONS, "k", apply_delete_matching)
COMMAND("discard", 1, VERB_FAST | VERB_CONTROL | VERB_CONNECTION, NO_KEYS, TRANSACTIONS, "",
        "Discards the queued transaction and unwatches all keys", RUNS(verb_discard))
COMMAND("echo", 2, VERB_FAST | VERB_QUEUED | VERB_MONITOR, NO_KEYS, CONNECTION, "message",
        "Returns the message", RUNS(verb_echo))
COMMAND("eval", -3, VERB_WRITE | VERB_SCRIPT, NO_KEYS, SCRIPTING,
        "script numkeys [key [key ...]] [arg [arg ...]]", "Runs a Lua script", RUNS(verb_eval))
/* call of a script, see node/scripts/messages.h: never in the log, the leader runs it */
WRITE(EVAL, 27, GROWS | ALONE, 0, "v", apply_eval)
COMMAND("eval_ro", -3, VERB_READONLY | VERB_SCRIPT, NO_KEYS, SCRIPTING,
        "script numkeys [key [key ...]] [arg [arg ...]]", "Runs a read-only script",
        RUNS(verb_eval_ro))
/* as EVAL, of a script that may not write: the node runs it that the client is connected to */
READ(EVAL_RO, 86, ALONE, 0, "v", read_eval)
COMMAND("evalsha", -3, VERB_WRITE | VERB_SCRIPT, NO_KEYS, SCRIPTING,
        "sha1 numkeys [key [key ...]] [arg [arg ...]]", "Runs a cached script",
        RUNS(verb_evalsha))
COMMAND("evalsha_ro", -3, VERB_READONLY | VERB_SCRIPT, NO_KEYS, SCRIPTING,
        "sha1 numkeys [key [key ...]] [arg [arg ...]]",
        "Runs a cached script that does not write", RUNS(verb_evalsha_ro))
COMMAND("exec", 1, VERB_CONTROL | VERB_CONNECTION, NO_KEYS, TRANSACTIONS, "",
        "Executes the queued transaction, unless a watched key has changed", RUNS(verb_exec))
/* watches and commands, see node/machine/codec/command.h : RESULT_RESULTS or nil */
WRITE(TRANSACTION, 22, NESTS | ALONE, 0, "", apply_transaction)
/* as TRANSACTION, of reads only */
READ(READ_TRANSACTION, 83, NESTS | ALONE, 0, "", read_transaction)
COMMAND("exists", -2, VERB_READONLY | VERB_FAST, MANY_KEYS, GENERIC, "key [key ...]",
        "Returns how many of the given keys exist", SUBMITS(EXISTS, 0))
/* key ... : how many exist, counting repeats */
READ(EXISTS, 65, REPEATS | IN_MEMORY, 0, "k", read_exists)
COMMAND("expire", -3, VERB_WRITE | VERB_FAST, ONE_KEY, GENERIC, "key seconds [NX | XX | GT | LT]",
        "Sets a key's time to live", RUNS(verb_expire))
/* key : 1 when its expiry changed or it was deleted, else 0 */
WRITE(EXPIRE, 11, EXPIRES | IN_MEMORY,
      COMMAND_FLAG_NX | COMMAND_FLAG_XX | COMMAND_FLAG_GT | COMMAND_FLAG_LT, "k", apply_expire)
COMMAND("expireat", -3, VERB_WRITE | VERB_FAST, ONE_KEY, GENERIC,
        "key unix-seconds [NX | XX | GT | LT]", "Sets a key's expiry as a Unix timestamp",
        RUNS(verb_expireat))
COMMAND("expiretime", 2, VERB_READONLY | VERB_FAST, ONE_KEY, GENERIC, "key",
        "Returns a key's expiry as Unix time in seconds", SUBMITS(EXPIRETIME, COMMAND_FLAG_ROUND_S))
/* key : cluster time in milliseconds; -1 and -2 as PTTL */
READ(EXPIRETIME, 73, IN_MEMORY, COMMAND_FLAG_ROUND_S, "k", read_time)
COMMAND("flushall", -1, VERB_WRITE | VERB_QUEUED, NO_KEYS, SERVER, "[ASYNC | SYNC]",
        "Alias of FLUSHDB", RUNS(verb_flushdb))
COMMAND("flushdb", -1, VERB_WRITE | VERB_QUEUED, NO_KEYS, SERVER, "[ASYNC | SYNC]",
        "Deletes every key of the project at once", RUNS(verb_flushdb))
/* drops every key of the project in O(1) */
WRITE(CLEAR, 3, 0, 0, "", apply_clear)
COMMAND("get", 2, VERB_READONLY | VERB_FAST, ONE_KEY, STRING, "key", "Returns a key's value",
        SUBMITS(GET, 0))
/* key : value or nil */
READ(GET, 64, IN_MEMORY, 0, "k", read_get)
COMMAND("getdel", 2, VERB_WRITE | VERB_FAST, ONE_KEY, STRING, "key",
        "Deletes a key and returns its value", SUBMITS(GETDEL, 0))
/* key : old value or nil */
WRITE(GETDEL, 9, ANSWERS_VALUE | IN_MEMORY, 0, "k", apply_getdel)
COMMAND("getex", -2, VERB_WRITE | VERB_FAST, ONE_KEY, STRING,
        "key [EX seconds | PX milliseconds | EXAT unix-seconds | PXAT unix-milliseconds | PERSIST]",
        "Returns a key's value and changes its expiry", RUNS(verb_getex))
/* key : value or nil; changes its expiry */
WRITE(GETEX, 10, COPIES | EXPIRES | ANSWERS_VALUE | IN_MEMORY, COMMAND_FLAG_PERSIST, "k",
      apply_getex)
COMMAND("getrange", 4, VERB_READONLY, ONE_KEY, STRING, "key start end",
        "Returns a byte range of a key's value", SUBMITS(GETRANGE, 0))
/* key, first, last (signed numbers) : part of the value */
READ(GETRANGE, 71, 0, 0, "kii", read_getrange)
COMMAND("getset", 3, VERB_WRITE | VERB_FAST, ONE_KEY, STRING, "key value",
        "Sets a key's value and returns the old one", SUBMITS(SET, COMMAND_FLAG_GET))
COMMAND("getver", 2, VERB_READONLY | VERB_FAST | VERB_OWN, ONE_KEY, STRING, "key",
        "Returns a key's value and version", SUBMITS(GET_VERSION, 0))
/* key : array of value and version, nil when missing */
READ(GET_VERSION, 78, UNSTEADY | IN_MEMORY, 0, "k", read_version)
COMMAND("hello", -1, VERB_FAST | VERB_NO_AUTH | VERB_CONNECTION, NO_KEYS, CONNECTION,
        "[protover [AUTH project token] [SETNAME name]]",
        "Performs the handshake and selects RESP 2 or 3", RUNS(verb_hello))
COMMAND("incr", 2, VERB_WRITE | VERB_FAST, ONE_KEY, STRING, "key",
        "Increments a key's integer value by 1", RUNS(verb_incr))
COMMAND("incrby", 3, VERB_WRITE | VERB_FAST, ONE_KEY, STRING, "key increment",
        "Increments a key's integer value by the given amount", SUBMITS(INCREMENT, 0))
/* key, signed number, limit : the sum */
WRITE(INCREMENT, 5, GROWS | IN_MEMORY, 0, "kil", apply_increment)
COMMAND("incrbyfloat", 3, VERB_WRITE | VERB_FAST, ONE_KEY, STRING, "key increment",
        "Increments a floating-point number", SUBMITS(INCREMENT_FLOAT, 0))
/* key, text of a number, limit : text of the sum */
WRITE(INCREMENT_FLOAT, 6, GROWS, 0, "kfl", apply_increment_float)
COMMAND("info", -1, VERB_SETTLED | VERB_MONITOR, NO_KEYS, SERVER, "[section ...]",
        "Returns this node's status and statistics", RUNS(verb_info))
COMMAND("keys", 2, VERB_READONLY | VERB_QUEUED, NO_KEYS, GENERIC, "pattern",
        "Lists the keys that match a glob pattern", SUBMITS(KEYS, 0))
/* pattern : array of keys */
READ(KEYS, 75, UNSTEADY, 0, "p", read_keys)
COMMAND("memory", -2, VERB_READONLY | VERB_QUEUED | VERB_CONTAINER, NO_KEYS, SERVER, "subcommand",
        "Memory commands", NEEDS_SUBCOMMAND)
COMMAND("memory|help", 2, VERB_FAST, NO_KEYS, SERVER, "", "Lists the subcommands", RUNS(verb_help))
COMMAND("memory|usage", -3, VERB_READONLY, SUB_KEY, SERVER, "key [SAMPLES count]",
        "Returns the bytes that a key and its value count toward the quota",
        RUNS(verb_memory_usage))
COMMAND("mget", -2, VERB_READONLY | VERB_FAST, MANY_KEYS, STRING, "key [key ...]",
        "Returns the values of several keys", SUBMITS(GET_MANY, 0))
/* key ... : array of values and nils */
READ(GET_MANY, 69, REPEATS | IN_MEMORY, 0, "k", read_many)
COMMAND("mset", -3, VERB_WRITE, KEY_VALUES, STRING, "key value [key value ...]",
        "Sets several keys atomically", SUBMITS(SET_MANY, 0))
/* key, value ... : OK; with NX 1, or 0 when one existed */
WRITE(SET_MANY, 15, GROWS | REPEATS, COMMAND_FLAG_NX, "kv", apply_set_many)
COMMAND("msetnx", -3, VERB_WRITE, KEY_VALUES, STRING, "key value [key value ...]",
        "Sets several keys if none exists", SUBMITS(SET_MANY, COMMAND_FLAG_NX))
COMMAND("multi", 1, VERB_FAST | VERB_CONTROL | VERB_CONNECTION, NO_KEYS, TRANSACTIONS, "",
        "Queues the commands that follow, for EXEC", RUNS(verb_multi))
COMMAND("object", -2, VERB_READONLY | VERB_QUEUED | VERB_CONTAINER, NO_KEYS, GENERIC, "subcommand",
        "Key inspection commands", NEEDS_SUBCOMMAND)
COMMAND("object|encoding", 3, VERB_READONLY, SUB_KEY, GENERIC, "key",
        "Returns the encoding that Redis would use for a key's value", RUNS(verb_object_encoding))
COMMAND("object|freq", 3, VERB_READONLY, SUB_KEY, GENERIC, "key",
        "Returns an error: access frequency is not tracked", RUNS(verb_object_freq))
COMMAND("object|help", 2, VERB_FAST, NO_KEYS, GENERIC, "", "Lists the subcommands", RUNS(verb_help))
COMMAND("object|idletime", 3, VERB_READONLY, SUB_KEY, GENERIC, "key",
        "Returns 0, because access times are not tracked", RUNS(verb_object_idletime))
COMMAND("object|refcount", 3, VERB_READONLY, SUB_KEY, GENERIC, "key",
        "Returns 1, because values are not shared", RUNS(verb_object_refcount))
/* key, enum command_aspect : what it says, nil when missing */
READ(INSPECT, 77, 0, 0, "kn", read_inspect)
COMMAND("once", -2, VERB_WRITE | VERB_CONTROL | VERB_OWN | VERB_CONNECTION, NO_KEYS, SERVER,
        "OPEN [TTL milliseconds] | CLOSE session | session number [DONE number] command [arg ...]",
        "Executes an idempotent write, which takes effect once even if it is retried",
        RUNS(verb_once))
/* session, lifetime in milliseconds : its id as text. It lacks GROWS so that a new client can
 * delete keys on a nearly full disk; the number of sessions is limited. */
WRITE(ONCE_OPEN, 23, ALONE, 0, "sn", apply_once_open)
/* session : 1 or 0 */
WRITE(ONCE_CLOSE, 24, ALONE, 0, "s", apply_once_close)
/* session, sequence, lowest sequence not done (0: as it was), nested write of the same project :
 * what the nested one answers */
WRITE(ONCE, 25, ALONE, 0, "snnc", apply_once)
COMMAND("persist", 2, VERB_WRITE | VERB_FAST, ONE_KEY, GENERIC, "key", "Removes a key's expiry",
        SUBMITS(PERSIST, 0))
/* key : 1 when it had an expiry, else 0 */
WRITE(PERSIST, 12, IN_MEMORY, 0, "k", apply_persist)
COMMAND("pexpire", -3, VERB_WRITE | VERB_FAST, ONE_KEY, GENERIC,
        "key milliseconds [NX | XX | GT | LT]", "Sets a key's time to live",
        RUNS(verb_pexpire))
COMMAND("pexpireat", -3, VERB_WRITE | VERB_FAST, ONE_KEY, GENERIC,
        "key unix-milliseconds [NX | XX | GT | LT]", "Sets a key's expiry as a Unix timestamp",
        RUNS(verb_pexpireat))
COMMAND("pexpiretime", 2, VERB_READONLY | VERB_FAST, ONE_KEY, GENERIC, "key",
        "Returns a key's expiry as Unix time in milliseconds", SUBMITS(EXPIRETIME, 0))
COMMAND("ping", -1, VERB_FAST | VERB_QUEUED | VERB_SUBSCRIBED | VERB_MONITOR, NO_KEYS, CONNECTION,
        "[message]", "Returns PONG or the message", RUNS(verb_ping))
COMMAND("project", -2, VERB_CONTAINER, NO_KEYS, SERVER, "subcommand", "Project management commands",
        NEEDS_SUBCOMMAND)
COMMAND("project|begin-export", 2, VERB_READONLY | VERB_QUEUED | VERB_AUDITED | VERB_OWN,
        NO_KEYS, SERVER, "",
        "Records an export of the project in the audit log; returns the number of keys",
        RUNS(verb_project_begin_export))
COMMAND("project|create", -3, VERB_WRITE | VERB_SERVICE | VERB_OWN | VERB_AUDITED, NO_KEYS, SERVER,
        "name [QUOTA bytes] [TOKEN READWRITE | READONLY [EXPIRES milliseconds]]",
        "Creates a project; its token is shown only once", RUNS(verb_project_create))
COMMAND("project|delete", 3, VERB_WRITE | VERB_ADMIN | VERB_OWN | VERB_PLATFORM, NO_KEYS, SERVER,
        "name", "Deletes a project with its keys and tokens at once", RUNS(verb_project_delete))
COMMAND("project|help", 2, VERB_FAST | VERB_OWN, NO_KEYS, SERVER, "", "Lists the subcommands",
        RUNS(verb_help))
COMMAND("project|hotkeys", -2, VERB_OWN, NO_KEYS, SERVER, "[count]",
        "Lists the project's most requested keys in the last minute", RUNS(verb_project_hotkeys))
COMMAND("project|info", -2, VERB_READONLY | VERB_OWN, NO_KEYS, SERVER, "[name [RATE]]",
        "Returns a project's key count, size, quota and shard", RUNS(verb_project_info))
COMMAND("project|list", -2, VERB_READONLY | VERB_SERVICE | VERB_SETTLED | VERB_OWN, NO_KEYS, SERVER,
        "[CURSOR cursor] [COUNT count] [SHARD shard] [PARTIAL]", "Iterates over the names of all projects",
        RUNS(verb_project_list))
COMMAND("project|set-quota", 4, VERB_WRITE | VERB_ADMIN | VERB_OWN | VERB_PLATFORM, NO_KEYS, SERVER,
        "name bytes", "Sets how many bytes of keys and values a project may hold",
        RUNS(verb_project_set_quota))
COMMAND("project|slowlog", -2, VERB_OWN, NO_KEYS, SERVER, "[count]",
        "Like SLOWLOG GET, but includes the node of each entry", RUNS(verb_project_slowlog))
COMMAND("project|token", -4, VERB_WRITE | VERB_ADMIN | VERB_OWN | VERB_PLATFORM, NO_KEYS, SERVER,
        "ADD name READWRITE | READONLY [EXPIRES milliseconds] | REVOKE name id | LIST name",
        "Creates, revokes or lists tokens; a new token is shown only once",
        RUNS(verb_project_token))
COMMAND("project|use", 3, VERB_FAST | VERB_OWN | VERB_CONNECTION, NO_KEYS, SERVER, "name",
        "Switches to a project for which this connection has authenticated", RUNS(verb_project_use))
/* quota in bytes [, token] : OK */
WRITE(PROJECT_CREATE, 17, GROWS | EXPIRES | ADMINISTERS | ALONE, COMMAND_FLAG_TOKEN, "n",
      apply_project_create)
/* with keys and tokens, in O(1) : 1 or 0 */
WRITE(PROJECT_DELETE, 18, ADMINISTERS | ALONE, 0, "", apply_project_delete)
/* quota in bytes : OK */
WRITE(PROJECT_SET_QUOTA, 19, ADMINISTERS | ALONE, 0, "n", apply_project_set_quota)
/* number of a project, count : array of the number to go on with, 0 at the end, and array of the
 * names of projects behind that one */
READ(PROJECT_LIST, 79, PROJECTLESS | ADMINISTERS | ALONE, 0, "nn", read_project_list)
/* array of integers: keys, used bytes, quota, requests per 1000 seconds (older releases do not tell
 * these); nil when missing */
READ(PROJECT_INFO, 80, ADMINISTERS | ALONE, 0, "", read_project_info)
/* token : OK */
WRITE(TOKEN_ADD, 20, GROWS | EXPIRES | ADMINISTERS | ALONE, 0, TOKEN_ARGS, apply_token_add)
/* number of the token : 1 or 0 */
WRITE(TOKEN_REVOKE, 21, ADMINISTERS | ALONE, 0, "n", apply_token_revoke)
/* integers, four for each token: number, enum command_access, when it was made and when it expires
 * (0: never), both cluster time in milliseconds; nil when the project is missing */
READ(TOKEN_LIST, 81, ADMINISTERS | ALONE, 0, "", read_token_list)
COMMAND("psetex", 4, VERB_WRITE, ONE_KEY, STRING, "key milliseconds value",
        "Sets a key's value and expiry", RUNS(verb_psetex))
COMMAND("psubscribe", -2, VERB_SETTLED | VERB_SUBSCRIBED | VERB_CONNECTION, NO_KEYS, PUBSUB,
        "pattern [pattern ...]", "Subscribes to the channels that match the given patterns", RUNS(verb_psubscribe))
COMMAND("pttl", 2, VERB_READONLY | VERB_FAST, ONE_KEY, GENERIC, "key",
        "Returns a key's time to live in milliseconds", SUBMITS(PTTL, 0))
/* key : milliseconds left, -1 without expiry, -2 when missing */
READ(PTTL, 66, IN_MEMORY, COMMAND_FLAG_ROUND_S, "k", read_time)
COMMAND("publish", 3, VERB_WRITE | VERB_FAST | VERB_QUEUED | VERB_NO_KEYSPACE, NO_KEYS, PUBSUB,
        "channel message",
        "Sends a message to the channel's subscribers on all nodes", RUNS(verb_publish))
/* number of subscriptions on the node that accepted it, channel, message : that number */
WRITE(PUBLISH, 37, GROWS | SINCE_LEVEL(4), 0, "nvv", apply_publish)
COMMAND("pubsub", -2, VERB_CONTAINER, NO_KEYS, PUBSUB, "subcommand",
        "Commands that inspect the project's subscriptions", NEEDS_SUBCOMMAND)
COMMAND("pubsub|channels", -2, VERB_READONLY | VERB_SETTLED, NO_KEYS, PUBSUB, "[pattern]",
        "Lists the channels that have subscribers on any node", RUNS(verb_pubsub_channels))
COMMAND("pubsub|help", 2, VERB_FAST, NO_KEYS, PUBSUB, "", "Lists the subcommands", RUNS(verb_help))
COMMAND("pubsub|numpat", 2, VERB_READONLY | VERB_SETTLED, NO_KEYS, PUBSUB, "",
        "Counts the distinct patterns that have subscribers on any node", RUNS(verb_pubsub_numpat))
COMMAND("pubsub|numsub", -2, VERB_READONLY | VERB_SETTLED, NO_KEYS, PUBSUB, "[channel ...]",
        "Counts each channel's subscribers on all nodes", RUNS(verb_pubsub_numsub))
COMMAND("pubsub|shardchannels", -2, VERB_READONLY | VERB_SETTLED, NO_KEYS, PUBSUB, "[pattern]",
        "Lists the sharded channels that have subscribers on any node",
        RUNS(verb_pubsub_shardchannels))
COMMAND("pubsub|shardnumsub", -2, VERB_READONLY | VERB_SETTLED, NO_KEYS, PUBSUB, "[channel ...]",
        "Counts each sharded channel's subscribers on all nodes", RUNS(verb_pubsub_shardnumsub))
/* a query of node/feed/channel_query.h, which goes to all nodes instead of a shard : its result */
READ(CHANNEL_QUERY, 96, ALONE | SINCE_LEVEL(4), 0, "v", read_channel_query)
COMMAND("punsubscribe", -1, VERB_SETTLED | VERB_SUBSCRIBED | VERB_CONNECTION, NO_KEYS, PUBSUB,
        "[pattern ...]", "Unsubscribes from the given patterns, or from all",
        RUNS(verb_punsubscribe))
COMMAND("quit", -1, VERB_FAST | VERB_NO_AUTH | VERB_CONTROL | VERB_SUBSCRIBED | VERB_CONNECTION,
        NO_KEYS, CONNECTION, "", "Closes the connection", RUNS(verb_quit))
COMMAND("randomkey", 1, VERB_READONLY | VERB_QUEUED, NO_KEYS, GENERIC, "",
        "Returns a random key of the project", RUNS(verb_randomkey))
/* number to choose by : a key or nil */
READ(RANDOM_KEY, 74, 0, 0, "n", read_random_key)
COMMAND("readonly", 1, VERB_FAST | VERB_SETTLED | VERB_CONNECTION, NO_KEYS, CONNECTION, "",
        "Alias of CONSISTENCY EVENTUAL", RUNS(verb_readonly))
COMMAND("readwrite", 1, VERB_FAST | VERB_SETTLED | VERB_CONNECTION, NO_KEYS, CONNECTION, "",
        "Alias of CONSISTENCY LINEARIZABLE", RUNS(verb_readwrite))
COMMAND("rename", 3, VERB_WRITE, TWO_KEYS, GENERIC, "key newkey", "Renames a key",
        SUBMITS(RENAME, 0))
/* key, new key : OK; with NX 1 or 0 */
WRITE(RENAME, 13, COPIES | GROWS, COMMAND_FLAG_NX, "kk", apply_rename)
COMMAND("renamenx", 3, VERB_WRITE | VERB_FAST, TWO_KEYS, GENERIC, "key newkey",
        "Renames a key if the new name is free", SUBMITS(RENAME, COMMAND_FLAG_NX))
COMMAND("reset", 1,
        VERB_FAST | VERB_NO_AUTH | VERB_SETTLED | VERB_CONTROL | VERB_SUBSCRIBED | VERB_CONNECTION,
        NO_KEYS, CONNECTION, "", "Resets the connection to its initial state", RUNS(verb_reset))
COMMAND("scan", -2, VERB_READONLY | VERB_QUEUED, NO_KEYS, GENERIC,
        "cursor [MATCH pattern] [COUNT count] [TYPE type]", "Iterates over the keys",
        RUNS(verb_scan))
/* cursor, count, pattern : array of next cursor and array of keys */
READ(SCAN, 76, UNSTEADY, 0, "nnp", read_scan)
COMMAND("script", -2, VERB_CONTAINER, NO_KEYS, SCRIPTING, "subcommand",
        "Script management commands", NEEDS_SUBCOMMAND)
COMMAND("script|exists", -3, VERB_READONLY, NO_KEYS, SCRIPTING, "sha1 [sha1 ...]",
        "Reports which of the given scripts are cached", RUNS(verb_script_exists))
COMMAND("script|flush", -2, VERB_WRITE | VERB_SETTLED, NO_KEYS, SCRIPTING, "[ASYNC | SYNC]",
        "Clears the project's script cache", RUNS(verb_script_flush))
COMMAND("script|help", 2, VERB_FAST, NO_KEYS, SCRIPTING, "", "Lists the subcommands",
        RUNS(verb_help))
COMMAND("script|kill", 2, VERB_WRITE | VERB_SETTLED, NO_KEYS, SCRIPTING, "",
        "Terminates the project's running script", RUNS(verb_script_kill))
COMMAND("script|load", 3, VERB_WRITE | VERB_SCRIPT, NO_KEYS, SCRIPTING, "script",
        "Caches a script for EVALSHA; returns its SHA-1", RUNS(verb_script_load))
COMMAND("select", 2, VERB_FAST | VERB_QUEUED | VERB_CONNECTION | VERB_MONITOR, NO_KEYS, CONNECTION,
        "index", "Accepts database 0, the only one", RUNS(verb_select))
COMMAND("set", -3, VERB_WRITE, ONE_KEY, STRING,
        "key value [NX | XX] [GET] [EX seconds | PX milliseconds | EXAT unix-seconds | PXAT "
        "unix-milliseconds | KEEPTTL] [IFEQ value | IFVER version]", "Sets a key's value",
        RUNS(verb_set))
/* key, value [, condition] : OK or nil */
WRITE(SET, 1, GROWS | EXPIRES | IN_MEMORY,
      COMMAND_FLAG_NX | COMMAND_FLAG_XX | COMMAND_FLAG_GET | COMMAND_FLAG_KEEPTTL |
      COMMAND_FLAG_COUNT | CONDITIONS, "kv", apply_set)
COMMAND("setex", 4, VERB_WRITE, ONE_KEY, STRING, "key seconds value",
        "Sets a key's value and expiry", RUNS(verb_setex))
COMMAND("setnx", 3, VERB_WRITE | VERB_FAST, ONE_KEY, STRING, "key value",
        "Sets a key's value if the key is missing",
        SUBMITS(SET, COMMAND_FLAG_NX | COMMAND_FLAG_COUNT))
COMMAND("setrange", 4, VERB_WRITE, ONE_KEY, STRING, "key offset value",
        "Overwrites a key's value from a byte offset", SUBMITS(SETRANGE, 0))
/* key, offset, value, limit : length of the result */
WRITE(SETRANGE, 8, COPIES | GROWS, 0, "kovl", apply_setrange)
COMMAND("slowlog", -2, VERB_CONTAINER, NO_KEYS, SERVER, "subcommand", "Slow log commands",
        NEEDS_SUBCOMMAND)
COMMAND("slowlog|get", -2, 0, NO_KEYS, SERVER, "[count]",
        "Lists the project's latest slow commands (default 10; -1 for all)", RUNS(verb_slowlog_get))
COMMAND("slowlog|help", 2, VERB_FAST, NO_KEYS, SERVER, "", "Lists the subcommands", RUNS(verb_help))
COMMAND("slowlog|len", 2, 0, NO_KEYS, SERVER, "", "Returns the number of slow log entries",
        RUNS(verb_slowlog_len))
COMMAND("slowlog|reset", 2, VERB_WRITE, NO_KEYS, SERVER, "", "Clears the slow log",
        RUNS(verb_slowlog_reset))
COMMAND("spublish", 3, VERB_WRITE | VERB_FAST | VERB_QUEUED | VERB_NO_KEYSPACE, NO_KEYS, PUBSUB,
        "channel message",
        "Sends a message to the sharded channel's subscribers on all nodes", RUNS(verb_spublish))
/* like PUBLISH */
WRITE(SPUBLISH, 38, GROWS | SINCE_LEVEL(5), 0, "nvv", apply_publish)
COMMAND("ssubscribe", -2, VERB_SETTLED | VERB_SUBSCRIBED | VERB_CONNECTION, NO_KEYS, PUBSUB,
        "channel [channel ...]", "Subscribes to sharded channels", RUNS(verb_ssubscribe))
COMMAND("strlen", 2, VERB_READONLY | VERB_FAST, ONE_KEY, STRING, "key",
        "Returns the length of a key's value in bytes", SUBMITS(STRLEN, 0))
/* key : bytes of its value, 0 when missing */
READ(STRLEN, 70, IN_MEMORY, 0, "k", read_strlen)
COMMAND("subscribe", -2, VERB_SETTLED | VERB_SUBSCRIBED | VERB_CONNECTION, NO_KEYS, PUBSUB,
        "channel [channel ...]", "Subscribes to channels, such as __keyspace@0__:key",
        RUNS(verb_subscribe))
COMMAND("substr", 4, VERB_READONLY, ONE_KEY, STRING, "key start end", "Alias of GETRANGE",
        SUBMITS(GETRANGE, 0))
COMMAND("sunsubscribe", -1, VERB_SETTLED | VERB_SUBSCRIBED | VERB_CONNECTION, NO_KEYS, PUBSUB,
        "[channel ...]", "Unsubscribes from the given sharded channels, or from all",
        RUNS(verb_sunsubscribe))
COMMAND("time", 1, VERB_READONLY | VERB_FAST | VERB_QUEUED | VERB_NO_KEYSPACE, NO_KEYS, SERVER, "",
        "Returns the cluster time as Unix seconds and microseconds", SUBMITS(CLOCK, 0))
/* array of two decimal strings: seconds and microseconds */
READ(CLOCK, 95, IN_MEMORY | SINCE_LEVEL(4), 0, "", read_clock)
COMMAND("token", 1, VERB_FAST | VERB_SETTLED | VERB_OWN | VERB_CONNECTION, NO_KEYS, CONNECTION, "",
        "Returns this connection's session token, for CONSISTENCY SESSION on another connection",
        RUNS(verb_token))
COMMAND("touch", -2, VERB_READONLY | VERB_FAST, MANY_KEYS, GENERIC, "key [key ...]",
        "Returns how many of the given keys exist", SUBMITS(EXISTS, 0))
COMMAND("ttl", 2, VERB_READONLY | VERB_FAST, ONE_KEY, GENERIC, "key",
        "Returns a key's time to live in seconds", SUBMITS(PTTL, COMMAND_FLAG_ROUND_S))
COMMAND("type", 2, VERB_READONLY | VERB_FAST, ONE_KEY, GENERIC, "key",
        "Returns a key's type: string, or none if the key does not exist", SUBMITS(TYPE, 0))
/* key : status "string" or "none" */
READ(TYPE, 72, IN_MEMORY, 0, "k", read_type)
COMMAND("unlink", -2, VERB_WRITE, MANY_KEYS, GENERIC, "key [key ...]", "Alias of DEL",
        SUBMITS(DELETE, 0))
COMMAND("unsubscribe", -1, VERB_SETTLED | VERB_SUBSCRIBED | VERB_CONNECTION, NO_KEYS, PUBSUB,
        "[channel ...]", "Unsubscribes from the given channels, or from all",
        RUNS(verb_unsubscribe))
COMMAND("unwatch", 1, VERB_FAST | VERB_QUEUED | VERB_CONNECTION, NO_KEYS, TRANSACTIONS, "",
        "Unwatches all keys", RUNS(verb_unwatch))
COMMAND("unwatchkeys", 1, VERB_SETTLED | VERB_SUBSCRIBED | VERB_OWN | VERB_CONNECTION, NO_KEYS,
        PUBSUB, "", "Ends WATCHKEYS; returns the index to resume from", RUNS(verb_unwatchkeys))
COMMAND("watch", -2, VERB_READONLY | VERB_FAST | VERB_CONTROL | VERB_CONNECTION, MANY_KEYS,
        TRANSACTIONS, "key [key ...]", "Makes EXEC return nil if one of the keys changes first",
        RUNS(verb_watch))
/* key ... : integers, the versions of the keys, 0 when missing */
READ(VERSIONS, 84, REPEATS | ALONE | IN_MEMORY, 0, "k", read_versions)
COMMAND("watchkeys", -2, VERB_SETTLED | VERB_SUBSCRIBED | VERB_OWN | VERB_CONNECTION, NO_KEYS,
        PUBSUB, "prefix [FROM index]", "Streams changes to the keys with a prefix",
        RUNS(verb_watchkeys))
COMMAND("watchver", -3, VERB_READONLY | VERB_FAST | VERB_CONTROL | VERB_OWN | VERB_CONNECTION,
        KEY_VALUES, TRANSACTIONS, "key version [key version ...]",
        "Makes EXEC return nil if a key has a different version", RUNS(verb_watchver))

/* Operations that no command gives. */

/* no effect; its place in the log is its meaning */
WRITE(FENCE, 4, PROJECTLESS | ALONE, 0, "", apply_fence)
/* feature level, see node/machine/machine.h : OK */
WRITE(RAISE_LEVEL, 26, PROJECTLESS | ALONE, 0, "n", apply_raise_level)
/* shards of the founding, number of the child, then the parent and the first and last slot of a
 * struct split, for shard 0 : the number of the child */
WRITE(PLAN_SPLIT, 30, GROWS | PROJECTLESS | ADMINISTERS | ALONE | SINCE_LEVEL(3), 0, "nnnnn",
      apply_plan_split)
/* a struct slot_map, as far as somebody knows it, for shard 0 : OK */
WRITE(NOTE_SPLIT, 31, PROJECTLESS | ALONE | SINCE_LEVEL(3), 0, "v", apply_note_split)
/* a struct slot_map whose last split is planned, for its parent and alone in its entry : OK */
WRITE(SPLIT, 32, PROJECTLESS | ALONE | SINCE_LEVEL(3), 0, "v", apply_split)
/* enum split_weight : integers: the slot at which the shard's halves are most alike, the
 * weight of the lighter one (0: one slot has it all), that of both */
READ(SPLIT_POINT, 93, PROJECTLESS | ADMINISTERS | ALONE | SINCE_LEVEL(3), 0, "n", read_split_point)
/* key ... : OK; removes those that have expired, see node/machine/keyspace/expiry.c */
WRITE(PURGE, 33, REPEATS | ALONE | SINCE_LEVEL(4), 0, "k", apply_purge)
/* the watermark that holds at the end of this entry; the first command of a purge entry : OK */
WRITE(PURGED_UNTIL, 34, PROJECTLESS | ALONE | SINCE_LEVEL(4), 0, "n", apply_purged_until)
/* what a script did, see node/machine/codec/command.h : its reply, or RESULT_LOST */
WRITE(SCRIPT, 28, NESTS | ALONE, 0, "", apply_script)
/* array of integers: keys, used bytes, quota */
READ(USAGE, 68, IN_MEMORY, 0, "", read_usage)
/* key ... : array with an array for each: value, version and when it expires (cluster time in
 * milliseconds, 0: never); nil when missing */
READ(ROWS, 85, REPEATS | ALONE | IN_MEMORY, 0, "k", read_many)

/* clang-format on */

#undef COMMAND
#undef WRITE
#undef READ
#undef NO_KEYS
#undef ONE_KEY
#undef MANY_KEYS
#undef KEY_VALUES
#undef TWO_KEYS
#undef SUB_KEY
#undef CONNECTION
#undef GENERIC
#undef PUBSUB
#undef SCRIPTING
#undef SERVER
#undef STRING
#undef TRANSACTIONS
