#include "tests/unit/node/machine/generated/properties.h"

#include "node/machine/codec/project_name.h"
#include "node/machine/codec/receipt.h"
#include "node/machine/exec/once/once_table.h"
#include "protocol/commands/queue.h"
#include "tests/unit/node/machine/generated/coverage.h"
#include "tests/unit/node/machine/generated/replicas.h"
#include "tests/unit/test.h"

#define ARGS(...)                                                                                  \
    (struct slice[]){__VA_ARGS__}, sizeof((struct slice[]){__VA_ARGS__}) / sizeof(struct slice)

static uint8_t filler[MIB];
static struct result latest;

static struct command plain(enum command_kind kind) {
    return (struct command){.kind = kind, .project = slice_of("p")};
}

/* A write gets an entry of its own. The result is valid until the next call. */
static const struct result *run(struct command command, const struct slice *args, uint32_t n_args) {
    struct buffer encoded = {0};
    command_encode(&encoded, &command, args, n_args);
    result_free(&latest);
    latest = (struct result){0};
    if (command_rules[command.kind].is_write) {
        replicas_propose(buffer_slice(&encoded), 0, &latest);
        replicas_commit(0);
    } else {
        latest = replicas_read(buffer_slice(&encoded));
    }
    buffer_free(&encoded);
    return &latest;
}

static const struct result *succeed(struct command command, const struct slice *args,
                                    uint32_t n_args) {
    const struct result *result = run(command, args, n_args);
    if (result->kind == RESULT_ERROR) {
        fail_msg("%s: %.*s", operation_name(command.kind), (int)result->data.size,
                 result->data.data);
    }
    return result;
}

static void create_project(const char *name, uint64_t quota) {
    succeed((struct command){.kind = COMMAND_PROJECT_CREATE, .project = slice_of(name)},
            ARGS(SLICE_U64(quota)));
}

static struct slice draw_value(struct prng *prng, size_t min_size, size_t max_size) {
    bytes_put_u64(filler, prng_next(prng));
    return slice_make(filler, min_size + prng_below(prng, max_size - min_size + 1));
}

/* ---- retries ---- */

/* The writes of a session arrive in any order, and one of them is late. The client acknowledges
 * what it can and retries after BUSY, so each pass must complete its oldest write. */
static void retries_make_progress(struct prng *prng) {
    enum { WRITES = 12 };
    const struct slice session = slice_make("a session's name", COMMAND_SESSION_SIZE);
    const struct slice value = draw_value(prng, MIB / 2, MIB);
    struct command set = plain(COMMAND_SET);
    struct buffer write = {0};
    bool is_done[WRITES + 2] = {false};
    unsigned n_refused = 0;
    set.flags = COMMAND_FLAG_NX | COMMAND_FLAG_GET;
    command_encode(&write, &set, ARGS(slice_of("k"), slice_of("v")));
    succeed(plain(COMMAND_SET), ARGS(slice_of("k"), value));
    succeed(plain(COMMAND_ONCE_OPEN), ARGS(session, SLICE_U64(LIMIT_ONCE_TTL_DEFAULT_MS)));
    for (uint64_t oldest = 1; oldest <= WRITES;) {
        uint64_t offset = prng_below(prng, WRITES), stride = prng_below(prng, 2) == 0 ? 1 : 7;
        for (unsigned i = 0; i <= WRITES; i++) {
            uint64_t sequence = i < WRITES ? 1 + (offset + i * stride) % WRITES : oldest;
            if (is_done[sequence] || (sequence == oldest && i < WRITES)) {
                continue;
            }
            const struct result *result =
                run(plain(COMMAND_ONCE),
                    ARGS(session, SLICE_U64(sequence), SLICE_U64(oldest), buffer_slice(&write)));
            is_done[sequence] = result->code != ERROR_BUSY;
            n_refused += !is_done[sequence];
            assert_true(!is_done[sequence] || slice_equal(buffer_slice(&result->data), value));
        }
        if (!is_done[oldest]) {
            fail_msg("the oldest write of a session got BUSY, which no retry can end");
        }
        while (is_done[oldest]) {
            oldest++;
        }
    }
    assert_true(n_refused > 0);
    buffer_free(&write);
}

/* ---- the memory of sessions ---- */

struct client {
    struct command once;
    uint8_t session[COMMAND_SESSION_SIZE];
    uint64_t next;
    uint64_t done;
};

/* Each write has a chunk of its own, and returns the old value. Returns whether it has run. */
static bool write_in_session(struct prng *prng, struct client *client) {
    struct command set = {
        .kind = COMMAND_SET, .project = client->once.project, .flags = COMMAND_FLAG_GET};
    struct buffer write = {0};
    command_encode(&write, &set, ARGS(slice_of("k"), draw_value(prng, 150, 300)));
    const struct result *result = run(
        client->once, ARGS(slice_make(client->session, sizeof client->session),
                           SLICE_U64(client->next), SLICE_U64(client->done), buffer_slice(&write)));
    buffer_free(&write);
    assert_true(result->kind != RESULT_ERROR || result->code == ERROR_BUSY);
    client->next += result->kind != RESULT_ERROR ? ONCE_CHUNK_RESULTS : 0;
    return result->kind != RESULT_ERROR;
}

/* The clients of one project acknowledge their results only after BUSY, and must then be admitted.
 * The client of another project acknowledges every result, and must never be refused. */
static void full_sessions_delay_only_their_project(struct prng *prng) {
    enum { HOARDERS = 12, REFUSALS = 4 };
    struct client clients[HOARDERS + 1];
    struct client *const quiet = &clients[HOARDERS];
    if (replicas_state().level < MACHINE_LEVEL_8) {
        return;
    }
    replicas_limit_sessions();
    create_project("quiet", GIB);
    for (unsigned i = 0; i <= HOARDERS; i++) {
        struct command open = {.kind = COMMAND_ONCE_OPEN,
                               .project = slice_of(i < HOARDERS ? "p" : "quiet")};
        clients[i] = (struct client){open, {(uint8_t)(i + 1)}, .next = 1, .done = 1};
        clients[i].once.kind = COMMAND_ONCE;
        succeed(open, ARGS(slice_make(clients[i].session, COMMAND_SESSION_SIZE),
                           SLICE_U64(LIMIT_ONCE_TTL_DEFAULT_MS)));
    }
    for (unsigned n_refused = 0; n_refused < REFUSALS;) {
        struct client *hoarder = &clients[prng_below(prng, HOARDERS)];
        if (!write_in_session(prng, hoarder)) {
            n_refused++;
            quiet->done = quiet->next;
            assert_true(write_in_session(prng, quiet));
            hoarder->done = hoarder->next;
            assert_true(write_in_session(prng, hoarder));
        }
        assert_true(replicas_state().session_memory_bytes < SESSION_MEMORY_BYTES / 2);
    }
}

/* ---- purges ---- */

static const struct result *run_random_write(struct prng *prng, const char *project) {
    static const uint8_t conditions[] = {0, COMMAND_FLAG_NX, COMMAND_FLAG_XX, COMMAND_FLAG_GET};
    uint8_t name[PROJECT_NAME_MAX];
    struct command command = {
        .project = project_of_database(slice_of(project), (unsigned)prng_below(prng, 3), name)};
    const struct slice key = slice_make(&"abcdef"[prng_below(prng, 6)], 1);
    const struct slice value = draw_value(prng, 1, 1000);
    switch (prng_below(prng, 12)) {
    case 0:
        command.kind = COMMAND_CLEAR;
        return run(command, NULL, 0);
    case 1:
        command.kind = COMMAND_DELETE;
        return run(command, ARGS(key));
    case 2:
        command.kind = COMMAND_APPEND;
        return run(command, ARGS(key, value, SLICE_U64(MIB)));
    case 3:
        command.kind = COMMAND_LPUSH;
        return run(command, ARGS(key, value));
    default:
        command.kind = COMMAND_SET;
        command.flags = conditions[prng_below(prng, sizeof conditions)];
        command.expiry_mode = COMMAND_EXPIRY_AFTER;
        command.expiry_ms = 1 + prng_below(prng, 100);
        return run(command, ARGS(key, value));
    }
}

static struct buffer run_random_writes(uint64_t seed, const char *project) {
    struct buffer outcomes = {0};
    struct prng prng;
    prng_seed(&prng, seed);
    for (unsigned i = 0; i < 8; i++) {
        const struct result *result = run_random_write(&prng, project);
        if (result->kind == RESULT_ERROR) { /* The message may name the project. */
            buffer_put_u64(&outcomes, result->code);
        } else {
            result_encode(&outcomes, result);
        }
    }
    return outcomes;
}

/* Two nearly full projects get the same writes, one before each purge and the other after it. */
static void purges_do_not_affect_writes(struct prng *prng) {
    uint64_t quota = 2000 + prng_below(prng, 3000);
    create_project("a", quota);
    create_project("b", quota);
    for (unsigned i = 0; i < 40; i++) {
        uint64_t seed = prng_next(prng);
        replicas_commit(prng_below(prng, 100));
        struct buffer before = run_random_writes(seed, "a");
        replicas_purge();
        struct buffer after = run_random_writes(seed, "b");
        if (!slice_equal(buffer_slice(&before), buffer_slice(&after))) {
            fail_msg("a purge has changed the outcome of a write");
        }
        buffer_free(&before);
        buffer_free(&after);
    }
}

/* ---- queues ---- */

static void change_queue(struct prng *prng, struct slice key, struct slice other) {
    uint64_t choice = prng_below(prng, 8), duration_ms = 1000 + prng_below(prng, 3000);
    if (choice < 3) {
        succeed(plain(COMMAND_QADD),
                ARGS(key, slice_of(""), SLICE_U64(duration_ms * choice),
                     SLICE_U64(QUEUE_ATTEMPTS_MAX), SLICE_U64(0), key, SLICE_U64(duration_ms)));
    } else if (choice < 6) {
        succeed(plain(COMMAND_QTAKE),
                ARGS(key, SLICE_U64(10), SLICE_U64(duration_ms), SLICE_U64(1)));
    } else if (choice == 6) {
        run(plain(COMMAND_RENAME), ARGS(key, other));
    } else {
        succeed(plain(COMMAND_DELETE), ARGS(key));
    }
}

/* The listing caches when a project's next job is due, whereas a probe always reads the queue. */
static void due_queues_are_listed(struct prng *prng) {
    static const char *const keys[] = {QUEUE_PREFIX "a", QUEUE_PREFIX "b", QUEUE_PREFIX "c"};
    enum { QUEUES = sizeof keys / sizeof keys[0] };
    for (unsigned step = 0; step < 200; step++) {
        uint64_t at = prng_below(prng, QUEUES);
        if (prng_below(prng, 2) == 0) {
            change_queue(prng, slice_of(keys[at]), slice_of(keys[(at + 1) % QUEUES]));
        } else {
            replicas_commit(prng_below(prng, 1000));
        }
        for (unsigned i = 0; i < QUEUES; i++) {
            bool is_due = succeed(plain(COMMAND_QPROBE), ARGS(slice_of(keys[i])))->integer > 0;
            const struct result *listing = succeed((struct command){.kind = COMMAND_DUE_QUEUES},
                                                   ARGS(SLICE_U64(0), SLICE_U64(10)));
            assert_int_equal(slice_contains(buffer_slice(&listing->data), keys[i]), is_due);
        }
    }
}

/* ---- receipts ---- */

static struct slice read_list(struct slice key) {
    return buffer_slice(
        &succeed(plain(COMMAND_LRANGE), ARGS(key, SLICE_U64(0), SLICE_U64(UINT64_MAX)))->data);
}

/* A delivered pop equals an ordinary pop, and an undelivered one has no effect. The receipt of more
 * than four elements has parts. */
static void only_delivered_pops_take_effect(struct prng *prng) {
    const struct slice id = slice_make("a receipt's name", RECEIPT_ID_SIZE);
    const struct slice key = slice_of("list"), copy = slice_of("copy");
    struct buffer expected = {0};
    for (uint64_t count = 1; count <= 8; count++) {
        for (unsigned i = 0; i < count; i++) {
            struct slice value = draw_value(prng, RECEIPT_PART_BYTES / 4, RECEIPT_PART_BYTES / 2);
            succeed(plain(COMMAND_LPUSH), ARGS(key, value));
            succeed(plain(COMMAND_LPUSH), ARGS(copy, value));
        }
        enum delivery delivery = prng_below(prng, 2) == 0 ? DELIVERY_CONFIRMED : DELIVERY_FAILED;
        struct command pop = plain(COMMAND_LMPOP_WITH_RECEIPT);
        pop.flags = prng_below(prng, 2) == 0 ? POP_LAST : 0;
        succeed(pop, ARGS(id, SLICE_U64(count), SLICE_U64(count), key));
        succeed(plain(COMMAND_SETTLE_RECEIPTS), ARGS(id, SLICE_U64(count), SLICE_U64(delivery)));
        if (delivery == DELIVERY_CONFIRMED) {
            pop.kind = COMMAND_LMPOP;
            succeed(pop, ARGS(SLICE_U64(count), copy));
        }
        buffer_assign(&expected, read_list(copy));
        assert_true(slice_equal(read_list(key), buffer_slice(&expected)));
    }
    buffer_free(&expected);
}

void properties_check(struct prng *prng) {
    static void (*const histories[])(struct prng *) = {
        retries_make_progress, full_sessions_delay_only_their_project, purges_do_not_affect_writes,
        due_queues_are_listed, only_delivered_pops_take_effect};
    for (size_t i = 0; i < sizeof histories / sizeof histories[0]; i++) {
        unsigned level = MACHINE_LEVEL_MAX - (unsigned)prng_below(prng, 2);
        replicas_open(prng_next(prng), level);
        create_project("p", GIB);
        histories[i](prng);
        result_free(&latest);
        replicas_close();
    }
}
