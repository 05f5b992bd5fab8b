#include "node/sessions/tracking/footprint.h"

/* The event loop registers a request's keys in one step. */
enum { LIST_KEYS_MAX = 10000, LIST_BYTES_MAX = 1 << 20 };

static void mark_incomplete(struct key_list *list) {
    buffer_free(&list->names);
    list->is_incomplete = true;
}

static void add_keys(struct key_list *list, struct sent_command sent) {
    struct verb_keys keys;
    (void)verb_keys_begin(&keys, sent.verb, sent.argc, sent.argv);
    for (unsigned at; !list->is_incomplete && (at = verb_keys_next(&keys)) != 0;) {
        if (++list->count > LIST_KEYS_MAX ||
            list->names.size + sent.argv[at].size > LIST_BYTES_MAX) {
            mark_incomplete(list);
        } else {
            buffer_put_bytes(&list->names, sent.argv[at]);
        }
    }
}

static bool is_among(const struct verb *verb, const char *const *names) {
    while (*names != NULL && strcmp(*names, verb->name) != 0) {
        names++;
    }
    return *names != NULL;
}

#define IS_AMONG(verb, ...) is_among(verb, (const char *const[]){__VA_ARGS__, NULL})

void footprint_add(struct footprint *footprint, struct sent_command sent, bool tracks_reads) {
    const struct verb *verb = sent.verb;
    footprint->is_write |= (verb->flags & VERB_WRITE) != 0;
    footprint->has_script |= (verb->flags & VERB_SCRIPT) != 0;
    if ((verb->flags & VERB_CONTROL) != 0 || verb->keys.are_channels) {
        return;
    }
    if (tracks_reads && (verb->flags & (VERB_READONLY | VERB_SCRIPT)) != 0) {
        add_keys(&footprint->read, sent);
    }
    if ((verb->flags & VERB_WRITE) == 0) {
        return;
    }
    if (IS_AMONG(verb, "atomic", "flushall", "flushdb")) {
        mark_incomplete(&footprint->written);
    }
    add_keys(&footprint->written, sent);
}

void footprint_free(struct footprint *footprint) {
    buffer_free(&footprint->read.names);
    buffer_free(&footprint->written.names);
    *footprint = (struct footprint){0};
}

/* With a time in the past, SET returns OK without touching a missing key. */
static bool has_absolute_expiry(struct sent_command set) {
    for (unsigned i = 3; i < set.argc; i++) {
        if (slice_equal_nocase(set.argv[i], "EXAT") || slice_equal_nocase(set.argv[i], "PXAT")) {
            return true;
        }
    }
    return false;
}

/* EXPIRE is missing because it returns 1 without an event if the time stays the same. */
enum change_proof change_proof_of(struct sent_command sent) {
    if (IS_AMONG(sent.verb, "set")) {
        return has_absolute_expiry(sent) ? PROOF_NONE : PROOF_OK;
    }
    if (IS_AMONG(sent.verb, "del", "unlink")) {
        return sent.argc == 2 ? PROOF_POSITIVE : PROOF_NONE;
    }
    if (IS_AMONG(sent.verb, "decr", "decrby", "getset", "hincrby", "hincrbyfloat", "hmset", "hset",
                 "incr", "incrby", "incrbyfloat", "lset", "mset", "psetex", "setex")) {
        return PROOF_SUCCESS;
    }
    return IS_AMONG(sent.verb, "append", "hdel", "hsetnx", "linsert", "lpush", "lpushx", "lrem",
                    "msetnx", "persist", "rpush", "rpushx", "sadd", "setnx", "srem", "zadd", "zrem")
               ? PROOF_POSITIVE
               : PROOF_NONE;
}

bool change_is_proven(enum change_proof proof, const struct result *result) {
    return (proof == PROOF_SUCCESS && result->kind != RESULT_ERROR) ||
           (proof == PROOF_OK && result->kind == RESULT_OK) ||
           (proof == PROOF_POSITIVE && result->kind == RESULT_INTEGER && result->integer > 0);
}
