#include "tests/unit/node/machine/generated/floods.h"

#include "base/mem.h"
#include "tests/generator/arguments.h"
#include "tests/unit/node/machine/generated/replicas.h"

/* Commits a command in an entry of its own, and frees its encoded arguments. */
static void commit(enum command_kind kind, struct slice project, struct buffer *args) {
    struct command command = {.kind = kind, .project = project, .args = buffer_slice(args)};
    struct buffer encoded = {0};
    for (struct reader each = reader_make(command.args); each.rest.size > 0; command.n_args++) {
        (void)reader_bytes(&each);
    }
    command_copy(&encoded, &command);
    replicas_propose(buffer_slice(&encoded), 0, NULL);
    replicas_commit(1);
    buffer_free(&encoded);
    buffer_free(args);
}

static void put_key(struct prng *prng, const char *group, struct buffer *args) {
    struct buffer key = {0};
    arguments_put_key(prng, group, &key);
    buffer_put_bytes(args, buffer_slice(&key));
    buffer_free(&key);
}

static void put_random_words(struct prng *prng, uint64_t n, struct buffer *args) {
    for (; n > 0; n--) {
        uint64_t word = prng_next(prng);
        buffer_put_bytes(args, SLICE_U64(word));
    }
}

static void set_quota(struct slice project, uint64_t bytes) {
    replicas_propose_number((struct command){.kind = COMMAND_PROJECT_SET_QUOTA, .project = project},
                            bytes, 0);
}

/* The state machine charges such a command before it deletes anything. */
static void delete_many_keys(struct prng *prng, struct slice project) {
    struct buffer args = {0};
    put_key(prng, "generic", &args);
    put_random_words(prng, LIMIT_RESP_ARGS + prng_below(prng, 100), &args);
    commit(COMMAND_DELETE, project, &args);
}

static void fill_dense_sketches(struct prng *prng, struct slice project) {
    for (unsigned i = 0; i < 8; i++) {
        struct buffer args = {0};
        put_key(prng, "hyperloglog", &args);
        buffer_put_bytes(&args, SLICE_U64(MIB));
        put_random_words(prng, 1 + prng_below(prng, 5000), &args);
        commit(COMMAND_PFADD, project, &args);
    }
}

/* A quarter of the writes is refused at random, so it takes more of them to fill the allowance. */
static void exceed_allowance(struct prng *prng, struct slice project) {
    enum { VALUE_BYTES = 6 << 20 };
    uint8_t *value = mem_zalloc(1, VALUE_BYTES);
    for (unsigned i = 0; i < 8 && replicas_state().used_bytes < 3 * VALUE_BYTES; i++) {
        struct buffer args = {0};
        put_random_words(prng, 1, &args);
        buffer_put_bytes(&args, slice_make(value, VALUE_BYTES));
        commit(COMMAND_SET, project, &args);
    }
    mem_free(value);
    set_quota(project, 1 + prng_below(prng, 10000));
}

void floods_apply(struct prng *prng, struct slice project) {
    set_quota(project, GIB);
    delete_many_keys(prng, project);
    fill_dense_sketches(prng, project);
    exceed_allowance(prng, project);
}
