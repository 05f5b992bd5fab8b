#include "node/commands/empty_key.h"

#include <assert.h>

#include "base/mem.h"

/* The hash tag has the slot of the empty key, and the random part avoids existing keys. */
static const char substitute[] = "{06S}empty-key-7c1e94d0b6a3428f95e2c07d31fa68b4";
static_assert(sizeof substitute - 1 == EMPTY_KEY_SUBSTITUTE_SIZE, "the header has the size");

/* The Redis writes that never create a key, and those that create only one of their keys. */
static const char *const create_nothing[] = {"blmpop",
                                             "blpop",
                                             "brpop",
                                             "bzmpop",
                                             "bzpopmax",
                                             "bzpopmin",
                                             "del",
                                             "expire",
                                             "expireat",
                                             "getdel",
                                             "getex",
                                             "hdel",
                                             "linsert",
                                             "lmpop",
                                             "lpop",
                                             "lpushx",
                                             "lrem",
                                             "lset",
                                             "ltrim",
                                             "move",
                                             "persist",
                                             "pexpire",
                                             "pexpireat",
                                             "rpop",
                                             "rpushx",
                                             "spop",
                                             "srem",
                                             "unlink",
                                             "xack",
                                             "xautoclaim",
                                             "xclaim",
                                             "xdel",
                                             "xgroup|delconsumer",
                                             "xgroup|destroy",
                                             "xreadgroup",
                                             "xtrim",
                                             "zmpop",
                                             "zpopmax",
                                             "zpopmin",
                                             "zrem",
                                             "zremrangebylex",
                                             "zremrangebyrank",
                                             "zremrangebyscore",
                                             NULL};
static const char *const create_first[] = {
    "bitop",      "pfmerge",     "sdiffstore",  "sinterstore", "sunionstore",
    "zdiffstore", "zinterstore", "zrangestore", "zunionstore", NULL};
static const char *const create_second[] = {"blmove",   "brpoplpush", "copy",  "lmove", "rename",
                                            "renamenx", "rpoplpush",  "smove", NULL};

static bool is_among(const struct verb *verb, const char *const *names) {
    while (*names != NULL && strcmp(*names, verb->name) != 0) {
        names++;
    }
    return *names != NULL;
}

static bool may_create(const struct verb *verb, bool is_first_key) {
    return (verb->flags & VERB_WRITE) != 0 && !is_among(verb, create_nothing) &&
           !is_among(verb, is_first_key ? create_second : create_first);
}

void empty_key_run(struct call *call, void (*handler)(struct call *call)) {
    const struct verb *verb = call->verb;
    if (!verb_has_keys(verb) || (verb->flags & VERB_OWN) != 0) {
        handler(call);
        return;
    }
    struct slice *argv = mem_dup(call->argv, call->argc * sizeof *argv);
    struct verb_keys keys;
    (void)verb_keys_begin(&keys, verb, call->argc, call->argv);
    unsigned at = verb_keys_next(&keys);
    if (at != 0 && argv[at].size == 0 && !may_create(verb, true)) {
        argv[at] = slice_of(substitute);
    }
    at = verb_keys_next(&keys);
    for (bool replaces = at != 0 && !may_create(verb, false); replaces && at != 0;
         at = verb_keys_next(&keys)) {
        if (argv[at].size == 0) {
            argv[at] = slice_of(substitute);
        }
    }
    struct call changed = *call;
    changed.argv = argv;
    handler(&changed);
    mem_free(argv);
}

bool empty_key_is_reserved(struct slice key) {
    return key.data != (const uint8_t *)substitute && slice_equal(key, slice_of(substitute));
}
