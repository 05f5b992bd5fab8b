/* libinvokekv: the C client of invoke-kv.
 *
 * A client handle (ikv_client) represents a cluster. Its background thread owns the connections,
 * discovers shard leaders, pipelines requests to them, follows failovers and retries requests
 * after a lost connection. A project handle (ikv_project) combines a project name, a token and a
 * read consistency level. All project handles of a client share its connections, but the
 * requests of one project do not wait for those of another.
 *
 * Threads. Functions are thread-safe unless noted, but a handle must not be used during or after
 * the call that frees it. Callbacks run one at a time on the client's thread, with no lock held.
 * They must not block. Blocking functions return IKV_ERR_DEADLOCK in a callback; all other
 * functions are allowed.
 *
 * Timeouts. Every request completes within `timeout_ms` of the call, plus a few milliseconds. A
 * value of 0 selects IKV_OPTION_TIMEOUT_MS, which ikv_project_keep_order() can extend.
 *
 * Memory. Arguments are copied before the call returns. Each function documents who owns its
 * results. Keys and values are binary-safe. A key has 1 byte to 64 KiB, and the server limits
 * the size of values.
 *
 * Ordering. Concurrent requests may take effect in any order. A request that starts after
 * another has completed takes effect after it.
 *
 * Writes. Writes are idempotent: each has a sequence number, so it takes effect at most once
 * even if it is retried. After an error, ikv_outcome() reports whether the write may have been
 * applied.
 *
 * Fork. A child process does not inherit the client's thread and must open a new client. On
 * inherited handles, functions return IKV_ERR_FORKED and destructors do nothing. exec() closes
 * the sockets.
 *
 * See docs/client-library.md for details. */
#ifndef INVOKE_KV_H
#define INVOKE_KV_H

#include <stddef.h>
#include <stdint.h>
#include <string.h>

#ifdef __cplusplus
extern "C" {
#endif

#if defined(__GNUC__)
#define IKV_API __attribute__((visibility("default")))
#else
#define IKV_API
#endif

#define IKV_VERSION_MAJOR 0
#define IKV_VERSION_MINOR 1
#define IKV_VERSION_PATCH 0

/* Returns the runtime version of the library as a static string, such as "0.1.0". */
IKV_API const char *ikv_version(void);

/* --- errors ---------------------------------------------------------------------------------- */

/* Every function that can fail returns one of these; 0 is success. Numbers are stable. */
enum ikv_error {
    IKV_OK = 0,

    /* Local errors. Nothing was sent. */
    IKV_ERR_INVALID = 1,  /* an argument is invalid */
    IKV_ERR_NOMEM = 2,    /* out of memory */
    IKV_ERR_BUSY = 3,     /* a client or server limit was reached; retry later */
    IKV_ERR_CLOSED = 4,   /* the client was closed before the request was executed */
    IKV_ERR_DEADLOCK = 5, /* a blocking function was called from a callback */
    IKV_ERR_FORKED = 6,   /* the handle was inherited through fork() */

    /* The deadline passed. The request was not executed and never will be. */
    IKV_ERR_TIMEOUT = 10,     /* nodes were reached but did not answer in time */
    IKV_ERR_UNREACHABLE = 11, /* no node accepted a connection */
    IKV_ERR_TLS = 12,         /* the TLS handshake failed */
    IKV_ERR_PROTOCOL = 13,    /* the server sent an invalid reply */
    IKV_ERR_NO_LEADER = 14,   /* the cluster has no leader for the project's shard */

    /* The server refused the request, which had no effect. */
    IKV_ERR_AUTH = 20,       /* bad or missing credential, or no such project; see ikv_reason() */
    IKV_ERR_PERMISSION = 21, /* the token does not allow this */
    IKV_ERR_QUOTA = 22,      /* the project would become larger than its quota */
    IKV_ERR_TOO_BIG = 23,    /* a key, value or request is larger than a limit */
    IKV_ERR_NO_SPACE = 24,   /* the servers' disks are nearly full */
    IKV_ERR_STALE = 25,      /* no replica meets the staleness limit */
    IKV_ERR_REFUSED = 26,    /* any other refusal; see the reply's message */

    /* The only error with an unknown outcome. The write may have been applied, or may be applied
     * later, but never more than once. */
    IKV_ERR_UNKNOWN_OUTCOME = 40
};

/* Returns a static description of an error. Never returns NULL, even for unknown numbers. */
IKV_API const char *ikv_strerror(int error);

/* Returns the error message of this thread's last call to a function that returns an enum
 * ikv_error, or "" if it succeeded. Server errors are passed through. The string is valid until
 * the thread's next call. In a callback, use ikv_reply_message(). */
IKV_API const char *ikv_last_message(void);
/* Returns the stable reason code in a text from ikv_last_message() or ikv_reply_message(), such as
 * "no_project" or "wrong_credential", or "" if it has none. The result is a static string. */
IKV_API const char *ikv_reason(const char *text);

enum ikv_outcome {
    IKV_OUTCOME_DONE = 0,     /* the write was applied */
    IKV_OUTCOME_NOT_DONE = 1, /* the write was not applied and never will be */
    IKV_OUTCOME_UNKNOWN = 2   /* the write may or may not be applied */
};

/* Returns the outcome of a write that completed with `error`. */
IKV_API enum ikv_outcome ikv_outcome(int error);

/* --- bytes and replies ----------------------------------------------------------------------- */

/* Points to bytes that it does not own. `data` may be NULL only if `size` is 0. */
typedef struct ikv_bytes {
    const void *data;
    size_t size;
} ikv_bytes;

static inline ikv_bytes ikv_bytes_of(const void *data, size_t size) {
    ikv_bytes bytes;
    bytes.data = data;
    bytes.size = size;
    return bytes;
}
/* Points to the bytes of a string, excluding its NUL. The string is not copied. */
static inline ikv_bytes ikv_text(const char *text) {
    return ikv_bytes_of(text, strlen(text));
}

enum ikv_type {
    IKV_NIL = 0,     /* no value */
    IKV_STRING = 1,  /* a string of `size` bytes in `data`; also a score, such as "1.5" or "inf" */
    IKV_STATUS = 2,  /* a status reply such as OK, in `data` and `size` */
    IKV_INTEGER = 3, /* a number in `integer` */
    IKV_ARRAY =
        4, /* `size` values in `elements`; also a set, or a map as alternating names and values */
    IKV_ERROR = 5 /* an error inside an array, as in a transaction; `data` is its text */
};

typedef struct ikv_value {
    int type;    /* enum ikv_type */
    size_t size; /* bytes of `data`, or number of `elements` */
    int64_t integer;
    const char *data; /* NUL-terminated; `size` excludes the NUL */
    const struct ikv_value *elements;
} ikv_value;

/* A reply holds either an error or a value, so check ikv_reply_error() first. */
typedef struct ikv_reply ikv_reply;

/* Returns 0 if the request succeeded, otherwise an enum ikv_error. */
IKV_API int ikv_reply_error(const ikv_reply *reply);
/* Returns the error message, or "" on success. The reply owns the string. */
IKV_API const char *ikv_reply_message(const ikv_reply *reply);
/* Returns the value, which is IKV_NIL after an error and never NULL. The reply owns it. */
IKV_API const ikv_value *ikv_reply_value(const ikv_reply *reply);
/* Returns the number of retries caused by lost connections, elections and redirections. */
IKV_API uint32_t ikv_reply_resends(const ikv_reply *reply);
/* Takes ownership of a reply in a callback, so that it outlives the callback. Free it with
 * ikv_reply_free() on any thread. */
IKV_API void ikv_reply_take(ikv_reply *reply);
/* Frees a reply. NULL is ignored. */
IKV_API void ikv_reply_free(ikv_reply *reply);

/* Called exactly once, on the client's thread, for each accepted asynchronous request. The reply
 * is freed when the callback returns, unless the callback calls ikv_reply_take(). */
typedef void (*ikv_callback)(void *data, ikv_reply *reply);

/* --- clients --------------------------------------------------------------------------------- */

typedef struct ikv_options ikv_options;
typedef struct ikv_client ikv_client;

enum ikv_option {
    /* Numeric options. */

    /* Applies to requests whose `timeout_ms` is 0. Range 1-86400000, default 5000. */
    IKV_OPTION_TIMEOUT_MS = 1,
    /* Limits each connection attempt, from the DNS answer to the end of the handshake.
     * Range 10-600000, default 2000. */
    IKV_OPTION_CONNECT_TIMEOUT_MS = 2,
    /* A node that is silent this long is pinged, and disconnected after the same time again.
     * Range 50-600000, default 1000. */
    IKV_OPTION_PROBE_MS = 3,
    /* A connection whose replies are this late is closed, even if the node is up.
     * Range 100-3600000, default 15000. */
    IKV_OPTION_STALL_MS = 4,
    /* An active client refreshes its list of nodes and leaders this often, and immediately after
     * errors. Range 100-3600000, default 30000. */
    IKV_OPTION_TOPOLOGY_MS = 5,
    /* New requests fail with IKV_ERR_BUSY while this many are in flight. Range 1-10000000,
     * default 100000. A quarter more is reserved for projects that use at most 1/64 of it. */
    IKV_OPTION_MAX_REQUESTS = 6,
    /* New requests fail with IKV_ERR_BUSY if those in flight would exceed this total size. Range
     * 64 KiB-1 TiB, default 256 MiB. It has the same reserve. */
    IKV_OPTION_MAX_BYTES = 7,
    /* 1 (the default) makes writes idempotent and retries them; 0 disables this. */
    IKV_OPTION_EXACTLY_ONCE = 8,
    /* A request fails if its reply is larger than this. Range 64 KiB-1 GiB, default 160 MiB. */
    IKV_OPTION_MAX_REPLY = 9,
    /* 1 (the default) runs a background thread. For 0, see ikv_descriptor(). */
    IKV_OPTION_THREAD = 10,

    /* String options. The default is NULL, which means unset. Each _FILE option takes a path, or
     * the PEM text itself, which is recognized by its BEGIN line. */
    IKV_OPTION_USER = 32,      /* "service", "admin" or the name of a credential */
    IKV_OPTION_SECRET = 33,    /* that user's secret; a seed URL can also set both */
    IKV_OPTION_CA_FILE = 34,   /* TLS: PEM file of trusted CAs; default: the system's */
    IKV_OPTION_TLS_NAME = 35,  /* TLS: name to expect in certificates instead of the host's */
    IKV_OPTION_CERT_FILE = 36, /* TLS: PEM file of the client certificate chain */
    IKV_OPTION_KEY_FILE = 37   /* TLS: PEM file of the client's private key */
};

/* Returns default options, or NULL if out of memory. The caller owns them. Not thread-safe. */
IKV_API ikv_options *ikv_options_new(void);
IKV_API void ikv_options_free(ikv_options *options);
/* These return IKV_ERR_INVALID for an unknown option or a value out of range. Text is copied. */
IKV_API int ikv_options_set_number(ikv_options *options, enum ikv_option option, int64_t value);
IKV_API int ikv_options_set_text(ikv_options *options, enum ikv_option option, const char *value);
/* `burst` runs on the client's thread after each batch of callbacks. Use it to pass the whole
 * batch to another thread at once. */
IKV_API void ikv_options_set_burst(ikv_options *options, void (*burst)(void *data), void *data);

/* `log` receives messages about connections, nodes and leaders, without a trailing newline.
 * `level` is an enum ikv_log_level. It runs on the client's thread or on a thread that waits in
 * a blocking function, and the rules for callbacks apply. */
enum ikv_log_level {
    IKV_LOG_INFO = 1,   /* new connections and topology changes */
    IKV_LOG_WARNING = 2 /* connections lost or refused */
};
IKV_API void ikv_options_set_log(ikv_options *options,
                                 void (*log)(void *data, int level, const char *line), void *data);

/* `notice` is called when a node connects or disconnects, or a leader changes. The rules for
 * `log` apply. */
enum ikv_notice_type {
    IKV_NOTICE_CONNECT = 1,    /* the first connection to `node` is ready */
    IKV_NOTICE_DISCONNECT = 2, /* the last connection was closed; `message` says why */
    IKV_NOTICE_LEADER = 3      /* `node` now leads `shard`; "" if no leader is known */
};
/* Reports a change in the client's connections or in a shard's leader. */
typedef struct ikv_notice {
    int type;            /* enum ikv_notice_type */
    uint32_t shard;      /* the shard of an IKV_NOTICE_LEADER, otherwise 0 */
    const char *node;    /* "HOST:PORT", as in the topology or the seeds */
    const char *message; /* never NULL */
} ikv_notice;
IKV_API void ikv_options_set_notice(ikv_options *options,
                                    void (*notice)(void *data, const ikv_notice *notice),
                                    void *data);

/* Creates a client. It connects lazily, so call ikv_ping() to check that the cluster is
 * reachable.
 *
 * `seeds` is a comma-separated list of HOST, HOST:PORT, [IPV6]:PORT or
 * redis://[PROJECT[:TOKEN]@]HOST[:PORT][/0]. The default port is 7101. For TLS, use rediss://
 * for all seeds. PROJECT and TOKEN are percent-encoded, and are the defaults for
 * ikv_project_open(). If PROJECT is `service` or `admin`, they are a credential for all projects
 * instead.
 *
 * `options` may be NULL, and the caller keeps ownership. On failure, *client is NULL and up to
 * `message_size` bytes are written to `message`, unless that is NULL. Returns IKV_ERR_INVALID
 * for bad seeds or options, IKV_ERR_TLS for bad certificate files, and IKV_ERR_NOMEM if memory,
 * threads or descriptors are exhausted. */
IKV_API int ikv_open(const char *seeds, const ikv_options *options, ikv_client **client,
                     char *message, size_t message_size);

/* Closes the client, which takes at most about 300 ms, or twice that if writes are waiting because
 * of ikv_project_keep_order(). In-flight requests fail with IKV_ERR_CLOSED, or
 * IKV_ERR_UNKNOWN_OUTCOME for writes that were sent, and all callbacks finish before this returns.
 * Project handles remain valid until they are closed, but their requests return IKV_ERR_CLOSED. In
 * a callback, returns IKV_ERR_DEADLOCK and does nothing. NULL is ignored. */
IKV_API int ikv_close(ikv_client *client);

/* Integration with an event loop. A client opened with IKV_OPTION_THREAD 0 has no thread. When
 * its descriptor becomes readable, call ikv_dispatch(), which does the pending work and runs
 * callbacks without blocking. invoke_kv_uv.h does this for libuv.
 *
 * Any thread may still start requests and watches. Blocking functions, ikv_close() and
 * ikv_watch_close() dispatch while they wait, so they may run the callbacks of other requests.
 *
 * The client owns the descriptor, which may only be polled. For a client with a thread, the
 * descriptor is -1 and ikv_dispatch() returns IKV_ERR_INVALID. ikv_dispatch() can also return
 * IKV_ERR_DEADLOCK and IKV_ERR_FORKED. */
IKV_API int ikv_descriptor(const ikv_client *client);
IKV_API int ikv_dispatch(ikv_client *client);

/* Batches requests: new requests do not wake the client's thread until the outermost
 * ikv_uncork(). Calls nest, and timeouts still apply. */
IKV_API void ikv_cork(ikv_client *client);
IKV_API void ikv_uncork(ikv_client *client);

/* Checks that a node is reachable. The caller frees *reply, as for ikv_command(). */
IKV_API int ikv_ping(ikv_client *client, uint32_t timeout_ms, ikv_reply **reply);

/* Runs a node or cluster command such as INFO, CLUSTER or PROJECT. `node` is "HOST:PORT" as in
 * the topology or the seeds, or NULL for any node. Only read-only commands are retried after a
 * lost connection. *reply is as in ikv_command().
 *
 * If the cluster requires authentication and the client has no credential, PING, ECHO, TIME, ROLE,
 * INFO, COMMAND, CONFIG GET and CLUSTER log in with any token that is in use, as do PROJECT INFO,
 * LIMITS and USAGE with a name. All other commands fail with IKV_ERR_AUTH, so that they never act
 * on that token's project. */
IKV_API int ikv_node_command(ikv_client *client, const char *node, size_t argc,
                             const ikv_bytes *argv, uint32_t timeout_ms, ikv_reply **reply);
IKV_API int ikv_node_command_async(ikv_client *client, const char *node, size_t argc,
                                   const ikv_bytes *argv, uint32_t timeout_ms,
                                   ikv_callback callback, void *data);

/* Returns the cached topology, fetching it first if necessary. The value is an array of the
 * cluster name, the number of shards, an array of nodes [id, "HOST:PORT"], and an array with
 * each shard's leader ID (0 if unknown). */
IKV_API int ikv_topology(ikv_client *client, uint32_t timeout_ms, ikv_reply **reply);

/* --- projects -------------------------------------------------------------------------------- */

typedef struct ikv_project ikv_project;

/* The consistency level determines how current a read is. See docs/guarantees.md. */
enum ikv_level {
    IKV_LINEARIZABLE = 0, /* reads from the leader and sees every acknowledged write */
    IKV_SESSION = 1,      /* reads from the nearest replica and sees at least what this client's
                             session-level handles have written or read */
    IKV_EVENTUAL = 2      /* reads committed data from the nearest replica; see max_stale_ms */
};

/* Opens a project handle. Handles are cheap, and a project may be opened many times. Nothing is
 * sent, so a wrong token is reported by the first request.
 *
 * `name` has 1-128 UTF-8 characters and no control characters. NULL selects the project and
 * token of the seed URL, or "default". `token` may be NULL if the server needs none, and must be
 * NULL with IKV_OPTION_SECRET. If a required token is missing, requests fail with IKV_ERR_AUTH,
 * unless another handle of this client has authenticated for the project. `max_stale_ms` limits
 * the staleness of IKV_EVENTUAL (0 means unlimited), and must be 0 for other levels. Errors:
 * IKV_ERR_INVALID, IKV_ERR_NOMEM, IKV_ERR_FORKED. */
IKV_API int ikv_project_open(ikv_client *client, const char *name, const char *token,
                             enum ikv_level level, uint32_t max_stale_ms, ikv_project **project);
/* Opens another handle with the same project, token and consistency level, whose requests and
 * watches use the given database (0 to 15). ikv_project_open() uses database 0. Nothing is sent, so
 * a server without databases is reported by the first request, as IKV_ERR_REFUSED. The two handles
 * are closed independently. Errors: IKV_ERR_INVALID, IKV_ERR_NOMEM, IKV_ERR_FORKED. */
IKV_API int ikv_project_select(ikv_project *project, unsigned database, ikv_project **selected);
/* From now on, a request of this handle that finds the project missing creates it with the default
 * quota, and then runs within its timeout. This needs a credential that may create projects, and
 * costs nothing while the project exists. ikv_project_select() copies the setting. Errors:
 * IKV_ERR_INVALID if the handle has a token. */
IKV_API int ikv_project_create_on_use(ikv_project *project);
/* From now on, requests of this handle that share a key take effect in the order in which they were
 * submitted, unless the earlier one ends with IKV_ERR_UNKNOWN_OUTCOME. They are still pipelined,
 * and other keys do not wait. A clear counts as a write of every key, a scan sees the earlier
 * writes under its prefix, and eventual reads are exempt.
 *
 * Renewals are exempt too: QEXTEND, and ATOMIC with only an EQUAL and an EXPIRE of the same key.
 * Reads that cannot go through the log (EVAL_RO, EVALSHA_RO, XREAD, ELEMENTS and subcommands such
 * as XINFO STREAM) wait for the earlier writes of their keys. Later writes do not wait for such a
 * read or for a scan, which may therefore see them.
 *
 * If a request's `timeout_ms` is 0, its timeout starts again whenever it is waiting for earlier
 * requests and the handle's chains of requests make progress.
 *
 * This has an effect only with feature level 8 and IKV_OPTION_EXACTLY_ONCE. ikv_project_select()
 * copies the setting. Errors: IKV_ERR_INVALID. */
IKV_API int ikv_project_keep_order(ikv_project *project);
/* Frees the handle. In-flight requests continue. NULL is ignored. */
IKV_API void ikv_project_close(ikv_project *project);
/* Returns the project's name, which is valid until the handle is closed. */
IKV_API const char *ikv_project_name(const ikv_project *project);

/* --- operations ----------------------------------------------------------------------------
 *
 * Each operation has a blocking and an asynchronous form, and can complete with any enum
 * ikv_error.
 *
 * The blocking form returns the error and fills its output arguments, which may be NULL. Numeric
 * outputs are 0 on failure. *reply is NULL after IKV_ERR_NOMEM, IKV_ERR_FORKED and
 * IKV_ERR_DEADLOCK; otherwise the caller must free it with ikv_reply_free().
 *
 * The asynchronous form returns 0 if it will call the callback, exactly once. Otherwise it
 * returns IKV_ERR_INVALID, IKV_ERR_TOO_BIG, IKV_ERR_BUSY, IKV_ERR_NOMEM, IKV_ERR_CLOSED or
 * IKV_ERR_FORKED. "Asynchronous value" below is what ikv_reply_value() returns in the callback. */

/* Reads a key. The reply's value is IKV_STRING, or IKV_NIL if the key is missing or has expired.
 * A collection fails with IKV_ERR_REFUSED and a message that starts with WRONGTYPE. */
IKV_API int ikv_get(ikv_project *project, ikv_bytes key, uint32_t timeout_ms, ikv_reply **reply);
IKV_API int ikv_get_async(ikv_project *project, ikv_bytes key, uint32_t timeout_ms,
                          ikv_callback callback, void *data);

enum ikv_set_flag {
    IKV_SET_IF_MISSING = 1, /* set only if the key is missing */
    IKV_SET_IF_EXISTS = 2,  /* set only if the key exists */
    IKV_SET_IF_EQUAL = 4,   /* set only if the key's value is `expected` */
    IKV_SET_IF_VERSION = 8, /* set only if the key has `version` (0 if missing) */
    IKV_SET_KEEP_TTL = 16   /* keep the current expiry */
};

/* Zero-initialized options mean no condition and no expiry. Set at most one condition. */
typedef struct ikv_set_options {
    unsigned flags;     /* enum ikv_set_flag */
    int64_t ttl_ms;     /* > 0: the key expires after that many milliseconds; 0: never */
    ikv_bytes expected; /* the current value that IKV_SET_IF_EQUAL requires */
    uint64_t version;   /* the current version that IKV_SET_IF_VERSION requires */
} ikv_set_options;

/* Sets a key. `options` may be NULL. *stored is 1, or 0 if the condition was not met.
 * Asynchronous value: IKV_STATUS, or IKV_NIL when the condition did not hold. */
IKV_API int ikv_set(ikv_project *project, ikv_bytes key, ikv_bytes value,
                    const ikv_set_options *options, uint32_t timeout_ms, int *stored);
IKV_API int ikv_set_async(ikv_project *project, ikv_bytes key, ikv_bytes value,
                          const ikv_set_options *options, uint32_t timeout_ms,
                          ikv_callback callback, void *data);

/* Compare-and-set: stores the value if the key still has `version`, as returned by
 * ikv_get_version() (0 for a missing key). ttl_ms is as in ikv_set_options. */
IKV_API int ikv_cas(ikv_project *project, ikv_bytes key, uint64_t version, ikv_bytes value,
                    int64_t ttl_ms, uint32_t timeout_ms, int *stored);
IKV_API int ikv_cas_async(ikv_project *project, ikv_bytes key, uint64_t version, ikv_bytes value,
                          int64_t ttl_ms, uint32_t timeout_ms, ikv_callback callback, void *data);
/* Deletes the key if its version is still `version`. Asynchronous value: IKV_INTEGER 1 or 0. */
IKV_API int ikv_cas_delete(ikv_project *project, ikv_bytes key, uint64_t version,
                           uint32_t timeout_ms, int *deleted);
IKV_API int ikv_cas_delete_async(ikv_project *project, ikv_bytes key, uint64_t version,
                                 uint32_t timeout_ms, ikv_callback callback, void *data);
/* Reads a key's value and version. *version is 0 if the key is missing. The reply's value is
 * IKV_NIL then, else IKV_ARRAY of the value (IKV_STRING) and the version (IKV_INTEGER). */
IKV_API int ikv_get_version(ikv_project *project, ikv_bytes key, uint32_t timeout_ms,
                            uint64_t *version, ikv_reply **reply);
IKV_API int ikv_get_version_async(ikv_project *project, ikv_bytes key, uint32_t timeout_ms,
                                  ikv_callback callback, void *data);

/* Checks whether the key exists. Asynchronous value: IKV_INTEGER 1 or 0. */
IKV_API int ikv_has(ikv_project *project, ikv_bytes key, uint32_t timeout_ms, int *exists);
IKV_API int ikv_has_async(ikv_project *project, ikv_bytes key, uint32_t timeout_ms,
                          ikv_callback callback, void *data);

/* Deletes the key and reports whether it existed. Asynchronous value: IKV_INTEGER 1 or 0. */
IKV_API int ikv_delete(ikv_project *project, ikv_bytes key, uint32_t timeout_ms, int *existed);
IKV_API int ikv_delete_async(ikv_project *project, ikv_bytes key, uint32_t timeout_ms,
                             ikv_callback callback, void *data);

/* Deletes all keys of the handle's database atomically. */
IKV_API int ikv_clear(ikv_project *project, uint32_t timeout_ms);
IKV_API int ikv_clear_async(ikv_project *project, uint32_t timeout_ms, ikv_callback callback,
                            void *data);

/* These read, write or delete 1 to 32000 keys atomically. get_many returns an IKV_ARRAY of n
 * IKV_STRING or IKV_NIL, in order. delete_many returns the number of keys that existed, in
 * *deleted or as its asynchronous value. */
IKV_API int ikv_get_many(ikv_project *project, size_t n, const ikv_bytes *keys, uint32_t timeout_ms,
                         ikv_reply **reply);
IKV_API int ikv_get_many_async(ikv_project *project, size_t n, const ikv_bytes *keys,
                               uint32_t timeout_ms, ikv_callback callback, void *data);
IKV_API int ikv_set_many(ikv_project *project, size_t n, const ikv_bytes *keys,
                         const ikv_bytes *values, uint32_t timeout_ms);
IKV_API int ikv_set_many_async(ikv_project *project, size_t n, const ikv_bytes *keys,
                               const ikv_bytes *values, uint32_t timeout_ms, ikv_callback callback,
                               void *data);
IKV_API int ikv_delete_many(ikv_project *project, size_t n, const ikv_bytes *keys,
                            uint32_t timeout_ms, int64_t *deleted);
IKV_API int ikv_delete_many_async(ikv_project *project, size_t n, const ikv_bytes *keys,
                                  uint32_t timeout_ms, ikv_callback callback, void *data);

/* Increments an integer and returns the result. A missing key counts as 0. Fails with
 * IKV_ERR_REFUSED if the value is not an integer or would overflow. Asynchronous value:
 * IKV_INTEGER. */
IKV_API int ikv_increment(ikv_project *project, ikv_bytes key, int64_t by, uint32_t timeout_ms,
                          int64_t *sum);
IKV_API int ikv_increment_async(ikv_project *project, ikv_bytes key, int64_t by,
                                uint32_t timeout_ms, ikv_callback callback, void *data);

/* Returns the milliseconds until the key expires, -1 if it has no expiry, or -2 if it is missing.
 * Asynchronous value: IKV_INTEGER. */
IKV_API int ikv_ttl(ikv_project *project, ikv_bytes key, uint32_t timeout_ms, int64_t *ttl_ms);
IKV_API int ikv_ttl_async(ikv_project *project, ikv_bytes key, uint32_t timeout_ms,
                          ikv_callback callback, void *data);

/* Scans the keys that begin with `prefix` (0 to 500 bytes). Start with cursor 0, and continue
 * with *next until it is 0. Each call examines about `count` keys (1-10000) and may return fewer
 * or none. A key that exists throughout the scan is returned at least once. Value: IKV_ARRAY of
 * keys. Asynchronous value: IKV_ARRAY of the next cursor (a decimal IKV_STRING) and the
 * IKV_ARRAY of keys. */
IKV_API int ikv_list(ikv_project *project, ikv_bytes prefix, uint64_t cursor, uint32_t count,
                     uint32_t timeout_ms, uint64_t *next, ikv_reply **reply);
IKV_API int ikv_list_async(ikv_project *project, ikv_bytes prefix, uint64_t cursor, uint32_t count,
                           uint32_t timeout_ms, ikv_callback callback, void *data);

typedef struct ikv_usage {
    uint64_t keys;        /* includes expired keys that are not purged yet */
    uint64_t used_bytes;  /* total size of keys and values */
    uint64_t quota_bytes; /* storage quota: the maximum for used_bytes */
    uint32_t shard;       /* shard that the project lives in */
    uint32_t leader;      /* node ID of the shard's leader, or 0 if unknown */
} ikv_usage;

/* Returns the project's usage. Asynchronous value: the map that PROJECT INFO returns. */
IKV_API int ikv_get_usage(ikv_project *project, uint32_t timeout_ms, ikv_usage *usage);
IKV_API int ikv_get_usage_async(ikv_project *project, uint32_t timeout_ms, ikv_callback callback,
                                void *data);

/* Runs any key command from docs/commands.md. argv[0] is the command name. Because connections
 * are shared, commands that change connection state, such as AUTH, HELLO, SELECT, MULTI, EXEC,
 * WATCH, SUBSCRIBE and CONSISTENCY, fail with IKV_ERR_INVALID. Commands that the library does
 * not know are never retried.
 *
 * A command that waits, such as BLPOP or XREAD with BLOCK, would delay the other requests on its
 * connection, and also fails with IKV_ERR_INVALID. Use a watch and the non-blocking form. */
IKV_API int ikv_command(ikv_project *project, size_t argc, const ikv_bytes *argv,
                        uint32_t timeout_ms, ikv_reply **reply);
IKV_API int ikv_command_async(ikv_project *project, size_t argc, const ikv_bytes *argv,
                              uint32_t timeout_ms, ikv_callback callback, void *data);

/* --- atomic operations ----------------------------------------------------------------------- */

enum ikv_part_type {
    /* Checks see the state before the operation, regardless of their position. */
    IKV_PART_CHECK = 1, /* passes if the key has `version`; 0 means missing */
    IKV_PART_EQUAL = 2, /* passes if the key has `value` */
    /* These run in order if all checks pass. Each sees the effects of earlier parts. */
    IKV_PART_GET = 3,    /* returns the value and version */
    IKV_PART_SET = 4,    /* sets `value`, with `ttl_ms` */
    IKV_PART_SUM = 5,    /* adds `number` to an integer; a missing key counts as 0 */
    IKV_PART_DELETE = 6, /* deletes the key */
    IKV_PART_EXPIRE = 7  /* sets only the expiry, from `ttl_ms` */
};

/* As the ttl_ms of IKV_PART_SET, keeps the key's current expiry. */
#define IKV_KEEP_TTL (-1)

/* Fields that the type does not use are ignored. */
typedef struct ikv_part {
    int type; /* enum ikv_part_type */
    ikv_bytes key;
    ikv_bytes value;
    uint64_t version;
    int64_t number;
    int64_t ttl_ms; /* > 0: the key expires after that many milliseconds; 0: never */
} ikv_part;

/* Applies all `n` parts (1 to 1000) or none. If a part is refused because of a quota, a size
 * limit or a non-numeric value, the error message identifies it.
 *
 * On success, *unmet is 0 and the value is an IKV_ARRAY with an element for each part except
 * checks. A write yields the key's new version (IKV_INTEGER, 0 if missing). IKV_PART_GET yields
 * an IKV_ARRAY of value and version, or IKV_NIL. If a check fails, *unmet and the value
 * (IKV_INTEGER) are the 1-based number of the first failed check. */
IKV_API int ikv_atomic(ikv_project *project, const ikv_part *parts, size_t n, uint32_t timeout_ms,
                       size_t *unmet, ikv_reply **reply);
IKV_API int ikv_atomic_async(ikv_project *project, const ikv_part *parts, size_t n,
                             uint32_t timeout_ms, ikv_callback callback, void *data);

/* --- transactions ---------------------------------------------------------------------------- */

/* A transaction runs up to 10000 commands in isolation. A failed command does not roll back the
 * others, unless it exceeds the quota or a size limit; see also ikv_atomic(). A transaction is not
 * thread-safe. */
typedef struct ikv_transaction ikv_transaction;

/* Returns NULL if out of memory. The transaction may outlive the project handle. */
IKV_API ikv_transaction *ikv_transaction_new(ikv_project *project);
IKV_API void ikv_transaction_free(ikv_transaction *transaction);
/* Appends a key command. Errors: IKV_ERR_INVALID, IKV_ERR_TOO_BIG, IKV_ERR_NOMEM. */
IKV_API int ikv_transaction_add(ikv_transaction *transaction, size_t argc, const ikv_bytes *argv);
/* Makes the transaction conditional on the key having `version`, as returned by
 * ikv_get_version() (0 for a missing key). At most 1000 keys can be watched. */
IKV_API int ikv_transaction_watch(ikv_transaction *transaction, ikv_bytes key, uint64_t version);
/* Lets the transaction run as an eventual read if its handle is IKV_EVENTUAL and it neither writes
 * nor watches. By default, every transaction is routed like a write and needs a leader. */
IKV_API void ikv_transaction_allow_stale(ikv_transaction *transaction);
/* Runs the transaction, which may be run again later. The value is an IKV_ARRAY of the commands'
 * results, with IKV_ERROR for those that failed. It is IKV_NIL if a watched version differed and
 * nothing was executed. */
IKV_API int ikv_transaction_run(ikv_transaction *transaction, uint32_t timeout_ms,
                                ikv_reply **reply);
IKV_API int ikv_transaction_run_async(ikv_transaction *transaction, uint32_t timeout_ms,
                                      ikv_callback callback, void *data);

/* --- watching keys --------------------------------------------------------------------------- */

enum ikv_event_type {
    IKV_EVENT_READY = 1, /* changes after `index` follow; repeated after each failover */
    IKV_EVENT_CHANGE =
        2, /* `kind` happened to `key`: "set", "del", "expired", "expire", "persist",
              "change" (the elements of a collection), "clear" (all keys; `key` is
              empty), "evicted" (removed from a full cache) and others that the server names */
    IKV_EVENT_PROGRESS =
        3, /* all changes up to `index` were delivered; also sent every few seconds when idle */
    IKV_EVENT_GAP = 4, /* changes were missed because the history is no longer available; reload any
                          cached keys after the READY that follows */
    IKV_EVENT_END =
        5 /* the last event; see `error` (IKV_ERR_CLOSED after ikv_close()) and `message` */
};

typedef struct ikv_event {
    int type;       /* enum ikv_event_type */
    int error;      /* enum ikv_error, for IKV_EVENT_END */
    uint64_t index; /* position in the history, which several changes can share; pass the index of a
                       PROGRESS event to ikv_watch_open() to resume */
    ikv_bytes kind;
    ikv_bytes key;
    const char *message; /* never NULL */
} ikv_event;

/* Runs on the client's thread. The event and its data are valid until the callback returns. */
typedef void (*ikv_watch_callback)(void *data, const ikv_event *event);
typedef struct ikv_watch ikv_watch;

/* Watches the keys that begin with `prefix` (empty for all). After READY, each change is
 * delivered once and in order. If a node fails, the watch resumes on another node. The watch
 * starts after `from_index`, or now if that is 0. A client can have 1000 watches per project and
 * token, and 16000 in total. Errors: IKV_ERR_INVALID, IKV_ERR_BUSY, IKV_ERR_NOMEM, IKV_ERR_CLOSED,
 * IKV_ERR_FORKED. */
IKV_API int ikv_watch_open(ikv_project *project, ikv_bytes prefix, uint64_t from_index,
                           ikv_watch_callback callback, void *data, ikv_watch **watch);
/* Stops and frees the watch. This is required even after IKV_EVENT_END or ikv_close(). Waits for
 * a running callback of this watch, unless called from one. NULL is ignored. */
IKV_API void ikv_watch_close(ikv_watch *watch);

#ifdef __cplusplus
}
#endif

#endif
