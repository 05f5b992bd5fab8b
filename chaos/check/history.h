/* Histories: what clients did, when, and what came of it. In a file one JSON object a line,
 * invocation and completion apart:
 *
 *   {"t":123,"w":"register","c":7,"n":1042,"e":"invoke","op":"set","p":1,"k":"r17","v":"x"}
 *   {"t":456,"w":"register","c":7,"n":1042,"e":"ok"}
 *
 *   t          ns of CLOCK_MONOTONIC
 *   w          workload
 *   c          client, which does one thing at a time and gets a new number after `unknown`
 *   n          number of the operation, unique in the file, from 1 on
 *   e          invoke; ok; fail: surely without effect; unknown: may take effect at any later time,
 *              or never; event: told by a watch
 *   op, p, k   operation, project chaos-WORKLOAD-p, key
 *   v          what is written, or was answered: text, whole number, null for a missing key, up to
 *              HISTORY_LIST numbers, or as many texts and nulls
 *   err, node  why it is not ok; who was asked
 *
 * Operations and their answers (->):
 *
 *   register, large   set k v; get k -> text or null; delete k -> 1 or 0. Values are written once
 *   cas               the same; cas k v old -> 1 or 0; getver k -> value and ver;
 *                     casver k v ver old -> 1 or 0
 *   ttl               set k v ttl (ms, 0: none); get k; expire k ttl; persist k; delete k
 *   clear             set, get, delete, clear; count -> keys. Keys end in a number below 16, also
 *                     those of quota
 *   quota             open v (bytes); set k v (bytes); delete k; info -> [keys, used, quota]. A
 *                     refusal is `fail` with an err that begins with QUOTA
 *   bank              open v (balances); transfer k to amount -> new balances; read -> balances;
 *                     peek -> those of any replica
 *   counter, session  add k v -> sum; get k -> number or null
 *   eventual          the same with stale (ms, 0: no bound)
 *   watch             set k; delete k; events: ready i, change i k kind, progress i, gap, end
 *   key, store        set, setkeep (KEEPTTL) k v ttl; setnx, setxx k v ttl -> 1 or null; cas k v
 * old ttl (IFEQ) -> 1 or null; getset k v ttl, getex k ttl, get, getdel k -> text or null; delete,
 * exists k -> how many; add k v -> sum, or null for a text; append, setrange k v, strlen k -> size;
 * getrange k i -> bytes 0 to i; delex k old; persist k; expire k ttl; ttl k -> ms, -1 or -2 store
 * also: delete, exists [k ...]; mset [k v ...]; msetnx [k v ...] -> 1 or 0; mget [k ...] -> [text
 * or null ...]; rename k to -> 1, or null without k; renamenx, copy k to -> 1 or 0; count; clear.
 * Keys as those of clear
 *
 * Strict: whatever is not in that format is refused with the number of its line. */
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
    X(STORE, "store")

enum workload {
#define WORKLOAD_ENUM(symbol, name) WORKLOAD_##symbol,
    HISTORY_WORKLOADS(WORKLOAD_ENUM)
#undef WORKLOAD_ENUM
        WORKLOADS
};

/* What clients do. Which workload has which, with which fields: see above. */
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
    X(END, "end")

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
    uint8_t n;    /* of a list */
    uint32_t text;
    /* Of a list: index of the first number in history->numbers. Texts have theirs there, nulls 0.
     */
    int64_t integer;
};

enum outcome {
    OUTCOME_OK,
    OUTCOME_FAIL,   /* surely without effect */
    OUTCOME_UNKNOWN /* may have had its effect at any time behind its start, or never */
};

#define TIME_NEVER UINT64_MAX

struct op {
    uint64_t number; /* unique in the history; 0 for what a watch told */
    uint64_t start;  /* ns */
    uint64_t end;    /* ns; TIME_NEVER when the outcome is unknown */
    int64_t arg;     /* ttl, ver, amount, stale or i, whichever the operation has; else 0 */
    int64_t result;  /* ver or i of the completion; else 0 */
    struct value in; /* v of the invocation */
    struct value out;
    uint32_t client;
    uint32_t line;    /* of the invocation */
    uint32_t at;      /* place in the history */
    uint32_t project; /* p */
    uint32_t key;     /* texts from here on, 0: none */
    uint32_t other;   /* old or to */
    uint32_t node;
    uint32_t about; /* err, or the kind of a change */
    uint8_t kind;   /* enum op_kind */
    uint8_t outcome;
    uint8_t workload;
    bool old_is_nil;   /* "old":null */
    bool is_completed; /* there is a line that says so */
};

struct history {
    struct op *ops; /* in the order of their invocations' lines */
    size_t n;
    size_t capacity;
    int64_t *numbers;
    size_t n_numbers;
    size_t numbers_capacity;
    struct texts texts;
    uint64_t *seen; /* numbers of operations: hash table of index + 1 */
    size_t slots;
    uint64_t lines;
    uint64_t memory_max; /* bytes; 0: no bound */
};

/* Adds a whole operation. */
void history_add(struct history *history, const struct op *op);
/* Appends to a list, of which nothing but this was added since it began. */
void history_add_item(struct history *history, struct value *list, int64_t number);
/* Reads one line, without its end. ERROR_SYNTAX with a message that says what is wrong and not
 * where; ERROR_TOOBIG beyond memory_max. */
enum error_code history_add_line(struct history *history, struct slice line, struct error *error);
/* Adds a file; several may be read one after another if numbers of operations differ. The message
 * names file and line. `only`: a workload, or WORKLOADS for all; of others only the form is
 * checked. */
enum error_code history_read(struct history *history, const char *path, enum workload only,
                             struct error *error);
void history_free(struct history *history);

const char *workload_name(enum workload workload);
/* WORKLOADS when there is none of that name. */
enum workload workload_find(struct slice name);
const char *op_kind_name(enum op_kind kind);
/* Whether the operation cannot change anything. */
bool op_kind_is_read(enum op_kind kind);
int64_t value_list_at(const struct history *history, const struct value *value, unsigned at);
