/* A history records the operations of clients, their times and their results. A file has one JSON
 * object per line, with separate lines for invocation and completion:
 *
 *   {"t":123,"w":"register","c":7,"n":1042,"e":"invoke","op":"set","p":1,"k":"r17","v":"x"}
 *   {"t":456,"w":"register","c":7,"n":1042,"e":"ok"}
 *
 *   t          CLOCK_MONOTONIC in nanoseconds
 *   w          the workload
 *   c          the client, which is sequential and gets a new number after `unknown`
 *   n          the operation's number, from 1 and unique in the file
 *   e          invoke, ok, fail (certainly no effect), unknown (may take effect at any later
 *              time, or never), or event (reported by a watch)
 *   op, p, k   the operation, the project chaos-WORKLOAD-p and the key
 *   v          the value written or returned: a string, an integer, null for a missing key, or
 *              a list of up to HISTORY_LIST integers, or of strings and nulls
 *   err, node  the error, and the node that received the request
 *
 * The workloads have these operations, whose results follow the arrow:
 *
 *   register, large   set k v; get k -> text or null; delete k -> 1 or 0. Values are unique.
 *   cas               the same; cas k v old -> 1 or 0; getver k -> value and ver;
 *                     casver k v ver old -> 1 or 0
 *   ttl               set k v ttl (ms, or 0); get k; expire k ttl; persist k; delete k
 *   clear             set, get, delete, clear; count -> number of keys
 *   quota             open v (bytes); set k v (bytes); delete k; info -> [keys, used, quota].
 *                     A refusal is `fail` with an err that begins with QUOTA.
 *   bank              open v (balances); transfer k to amount -> new balances;
 *                     read -> balances; peek -> balances from any replica
 *   counter, session  add k v -> sum; get k -> number or null
 *   eventual          the same, with stale (ms, or 0 for no limit)
 *   watch             set k; delete k; events: ready i, change i k kind, progress i, gap, end
 *   key, store        set, setkeep (KEEPTTL) k v ttl; setnx, setxx k v ttl -> 1 or null;
 *                     cas k v old ttl (IFEQ) -> 1 or null;
 *                     getset k v ttl, getex k ttl, get, getdel k -> text or null;
 *                     delete, exists k -> count; add k v -> sum, or null for a text;
 *                     append, setrange k v, strlen k -> size; getrange k i -> bytes 0 to i;
 *                     delex k old; persist k; expire k ttl; ttl k -> ms, -1 or -2
 *   store also has    delete, exists [k ...]; mset [k v ...]; msetnx [k v ...] -> 1 or 0;
 *                     mget [k ...] -> [text or null ...]; rename k to -> 1, or null without k;
 *                     renamenx, copy k to -> 1 or 0; count; clear
 *   collections       update k v, with to if it has two keys, and query k v -> text, where v and
 *                     the text are the short forms of collection_commands.h;
 *                     delete, rename, copy, expire, persist and ttl as in store
 *
 * In clear, quota, bank, store and collections, keys end in a number below 16. Input in any other
 * format is rejected with its line number. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/error.h"
#include "chaos/check/texts.h"

#define HISTORY_WORKLOADS(X)                                                                       \
    X(REGISTER, "register")                                                                        \
    X(COUNTER, "counter")                                                                          \
    X(CAS, "cas")                                                                                  \
    X(BANK, "bank")                                                                                \
    X(CLEAR, "clear")                                                                              \
    X(QUOTA, "quota")                                                                              \
    X(TTL, "ttl")                                                                                  \
    X(SESSION, "session")                                                                          \
    X(EVENTUAL, "eventual")                                                                        \
    X(WATCH, "watch")                                                                              \
    X(LARGE, "large")                                                                              \
    X(KEY, "key")                                                                                  \
    X(STORE, "store")                                                                              \
    X(COLLECTIONS, "collections")

enum workload {
#define WORKLOAD_ENUM(symbol, name) WORKLOAD_##symbol,
    HISTORY_WORKLOADS(WORKLOAD_ENUM)
#undef WORKLOAD_ENUM
        WORKLOADS
};

#define HISTORY_OPS(X)                                                                             \
    X(GET, "get")                                                                                  \
    X(SET, "set")                                                                                  \
    X(DELETE, "delete")                                                                            \
    X(EXISTS, "exists")                                                                            \
    X(ADD, "add")                                                                                  \
    X(APPEND, "append")                                                                            \
    X(STRLEN, "strlen")                                                                            \
    X(GETDEL, "getdel")                                                                            \
    X(PERSIST, "persist")                                                                          \
    X(EXPIRE, "expire")                                                                            \
    X(TTL, "ttl")                                                                                  \
    X(GETRANGE, "getrange")                                                                        \
    X(DELEX, "delex")                                                                              \
    X(MSET, "mset")                                                                                \
    X(MSETNX, "msetnx")                                                                            \
    X(MGET, "mget")                                                                                \
    X(RENAME, "rename")                                                                            \
    X(COPY, "copy")                                                                                \
    X(COUNT, "count")                                                                              \
    X(CLEAR, "clear")                                                                              \
    X(RENAMENX, "renamenx")                                                                        \
    X(SETRANGE, "setrange")                                                                        \
    X(GETEX, "getex")                                                                              \
    X(SETNX, "setnx")                                                                              \
    X(SETXX, "setxx")                                                                              \
    X(SETKEEP, "setkeep")                                                                          \
    X(GETSET, "getset")                                                                            \
    X(CAS, "cas")                                                                                  \
    X(CASVER, "casver")                                                                            \
    X(GETVER, "getver")                                                                            \
    X(OPEN, "open")                                                                                \
    X(TRANSFER, "transfer")                                                                        \
    X(READ, "read")                                                                                \
    X(PEEK, "peek")                                                                                \
    X(INFO, "info")                                                                                \
    X(READY, "ready")                                                                              \
    X(CHANGE, "change")                                                                            \
    X(PROGRESS, "progress")                                                                        \
    X(GAP, "gap")                                                                                  \
    X(END, "end")                                                                                  \
    X(UPDATE, "update")                                                                            \
    X(QUERY, "query")

enum op_kind {
#define OP_ENUM(symbol, name) OP_##symbol,
    HISTORY_OPS(OP_ENUM)
#undef OP_ENUM
        OP_KINDS
};

enum value_type { VALUE_NONE, VALUE_NIL, VALUE_INTEGER, VALUE_TEXT, VALUE_LIST, VALUE_TEXTS };

enum { HISTORY_LIST = 16 /* numbers or texts in a list */ };

struct value {
    uint8_t type; /* enum value_type */
    uint8_t n;    /* length of a list */
    uint32_t text;
    /* For a list, the index of its first item in history->numbers. A text item is stored as its ID,
     * and null as 0. */
    int64_t integer;
};

enum outcome {
    OUTCOME_OK,
    OUTCOME_FAIL,   /* certainly had no effect */
    OUTCOME_UNKNOWN /* may take effect at any time after its start, or never */
};

#define TIME_NEVER UINT64_MAX

struct op {
    uint64_t number; /* unique in the history; 0 for a watch event */
    uint64_t start;  /* ns */
    uint64_t end;    /* ns; TIME_NEVER when the outcome is unknown */
    int64_t arg;     /* ttl, ver, amount, stale or i, whichever the operation has; else 0 */
    int64_t result;  /* ver or i of the completion; else 0 */
    struct value in; /* v of the invocation */
    struct value out;
    uint32_t client;
    uint32_t line;    /* line of the invocation */
    uint32_t at;      /* index in history->ops */
    uint32_t project; /* p */
    uint32_t key;     /* This and the next three fields are text IDs, or 0. */
    uint32_t other;   /* old or to */
    uint32_t node;
    uint32_t about; /* err, or the kind of a change */
    uint8_t kind;   /* enum op_kind */
    uint8_t outcome;
    uint8_t workload;
    bool old_is_nil;   /* "old":null */
    bool is_completed; /* A completion line was read. */
};

struct history {
    struct op *ops; /* in the order of their invocations' lines */
    size_t n;
    size_t capacity;
    int64_t *numbers;
    size_t n_numbers;
    size_t numbers_capacity;
    struct texts texts;
    struct hash_table seen; /* finds an operation by its number */
    uint64_t lines;
    uint64_t memory_max; /* in bytes; 0 for unlimited */
};

/* Adds an operation together with its outcome. */
void history_add(struct history *history, const struct op *op);
/* Appends an item to a list. Items of different lists must not be interleaved. */
void history_add_item(struct history *history, struct value *list, int64_t number);
/* Parses one line without its terminator. Returns ERROR_SYNTAX, whose message has no location, or
 * ERROR_TOOBIG beyond memory_max. */
enum error_code history_add_line(struct history *history, struct slice line, struct error *error);
/* Adds a file to the history. Operation numbers must be unique across files, and errors name the
 * file and line. `only` selects a workload, or WORKLOADS for all. Other workloads get only a syntax
 * check. */
enum error_code history_read(struct history *history, const char *path, enum workload only,
                             struct error *error);
void history_free(struct history *history);

const char *workload_name(enum workload workload);
/* Returns WORKLOADS for an unknown name. */
enum workload workload_find(struct slice name);
const char *op_kind_name(enum op_kind kind);
/* Whether the operation cannot change anything. */
bool op_kind_is_read(enum op_kind kind);
int64_t value_list_at(const struct history *history, const struct value *value, unsigned at);
