/* How the keyspace stores collections: accounting, freeing pages, limits and databases. Lists stand
 * for all types. */
#include "base/prng.h"
#include "node/lsm/row/digest.h"
#include "node/machine/codec/project_name.h"
#include "node/machine/codec/usage.h"
#include "tests/unit/node/machine/one_machine.h"

static const char *const databases[] = {"p", "\4\11p", "\4\2p"};
static const uint8_t database_numbers[] = {0, 9, 2};
static uint8_t zeros[1 << 20];
static uint64_t now_ms;

static int setup_level_5(void **state) {
    setup(state);
    at(now_ms = 1000);
    fixture_add_levels(&f.batch);
    apply_only();
    return 0;
}

#define KEYSPACE_TEST(name) TEST_WITH(name, setup_level_5, teardown)
#define ARGS(...)                                                                                  \
    (struct slice[]){__VA_ARGS__}, sizeof((struct slice[]){__VA_ARGS__}) / sizeof(struct slice)
#define IN(database, name, ...)                                                                    \
    (struct command) {                                                                             \
        .kind = COMMAND_##name, .project = slice_of(databases[database]), __VA_ARGS__              \
    }

static enum error_code run(struct command command, const struct slice *args, uint32_t n_args) {
    at(now_ms);
    batch_add(&f.batch, &command, args, n_args);
    apply_only();
    return f.results[0].code;
}

static enum error_code push(unsigned database, struct slice key, uint32_t count, size_t size) {
    struct slice *args = mem_zalloc(1 + count, sizeof *args);
    for (uint32_t i = 0; i <= count; i++) {
        args[i] = i == 0 ? key : slice_make(zeros, size);
    }
    enum error_code code = run(IN(database, LPUSH, .flags = PUSH_LAST), args, 1 + count);
    mem_free(args);
    return code;
}

static void purge_step(void) {
    f.batch.size = 0;
    assert_int_equal(machine_plan_purge(f.machine, ++now_ms, false, &f.batch, NULL), ERROR_NONE);
    if (f.batch.size > 0) {
        apply_only();
    }
}

static uint64_t page_bytes(void) {
    return machine_state(f.machine).page_bytes;
}

static void purge_everything(void) {
    for (unsigned steps = 0; page_bytes() > 0; steps++) {
        assert_true(steps < 1000);
        purge_step();
    }
    fixture_recount(&f);
}

/* ---- a model ---- */

enum { DATABASES = 3, NAMES = 3, QUOTA = 400000, ELEMENTS_MAX = QUOTA / 8 + 300 };

/* A list of elements with these sizes. A string is a list of one element without overhead. */
struct value {
    bool is_string;
    uint32_t count;
    uint16_t sizes[ELEMENTS_MAX];
};
static struct value model[DATABASES * NAMES];

static struct slice name_of(unsigned key) {
    return slice_make(&"abc"[key % NAMES], 1);
}

static uint64_t usage_of(const struct value *value) {
    uint64_t bytes = value->count > 0;
    for (uint32_t i = 0; i < value->count; i++) {
        bytes += value->sizes[i] + (value->is_string ? 0U : 8U);
    }
    return bytes;
}

static uint64_t model_usage(void) {
    uint64_t bytes = 0;
    for (unsigned key = 0; key < DATABASES * NAMES; key++) {
        bytes += usage_of(&model[key]);
    }
    return bytes;
}

static void expect_store(unsigned key, const struct value *value, enum error_code code) {
    bool fits = model_usage() - usage_of(&model[key]) + usage_of(value) <= QUOTA;
    assert_int_equal(code, fits ? ERROR_NONE : ERROR_QUOTA);
    if (fits) {
        model[key] = *value;
    }
}

static void change_list(struct prng *prng, unsigned key) {
    struct value value = model[key];
    enum error_code code;
    if (prng_below(prng, 4) > 0) {
        bool is_large = prng_below(prng, 4) == 0;
        uint16_t size = (uint16_t)prng_below(prng, is_large ? 9000 : 700);
        uint32_t count = 1 + (uint32_t)prng_below(prng, is_large ? 3 : 300);
        code = push(key / NAMES, name_of(key), count, size);
        while (count-- > 0) {
            value.sizes[value.count++] = size;
        }
    } else {
        uint32_t first = (uint32_t)prng_below(prng, value.count + 1);
        code = run(IN(key / NAMES, LTRIM, ),
                   ARGS(name_of(key), SLICE_U64(first), SLICE_U64(UINT64_MAX)));
        value.count -= first;
        memmove(value.sizes, value.sizes + first, value.count * sizeof value.sizes[0]);
    }
    if (value.is_string && model[key].count > 0) {
        assert_int_equal(code, ERROR_WRONGTYPE);
    } else {
        value.is_string = false;
        expect_store(key, &value, code);
    }
}

static void copy_key(unsigned from, unsigned to, bool moves) {
    const struct value value = model[from];
    enum error_code code =
        run(IN(from / NAMES, COPY_TO_DATABASE,
               .flags = COMMAND_FLAG_REPLACE | (moves ? COMMAND_FLAG_MOVE : 0)),
            ARGS(name_of(from), SLICE_U64(database_numbers[to / NAMES]), name_of(to)));
    if (value.count > 0) {
        model[from].count = moves ? 0 : value.count;
        expect_store(to, &value, code);
    }
}

static void remove_key(unsigned key, bool expires) {
    if (expires) {
        run(IN(key / NAMES, EXPIRE, .expiry_mode = COMMAND_EXPIRY_AFTER, .expiry_ms = 1),
            ARGS(name_of(key)));
        purge_step();
    } else {
        run(IN(key / NAMES, DELETE, ), ARGS(name_of(key)));
    }
    model[key].count = 0;
}

static void random_step(struct prng *prng, unsigned key) {
    uint64_t choice = prng_below(prng, 100);
    if (choice < 60) {
        change_list(prng, key);
    } else if (choice < 80) {
        copy_key(key, (unsigned)prng_below(prng, (uint64_t)DATABASES * NAMES), choice % 2 == 0);
    } else if (choice < 92) {
        remove_key(key, choice % 2 == 0);
    } else if (choice < 96) {
        expect_store(key, &(struct value){true, 1, {7}},
                     run(choice % 2 == 0 ? IN(key / NAMES, SET, ) : IN(key / NAMES, SET_MANY, ),
                         ARGS(name_of(key), slice_make(zeros, 7))));
    } else if (choice < 97) {
        run(IN(key / NAMES, CLEAR, ), NULL, 0);
        memset(&model[key - key % NAMES], 0, NAMES * sizeof model[0]);
    } else {
        fixture_reopen(&f);
        fixture_recount(&f);
    }
}

static void compare_element(unsigned key, uint64_t index) {
    char text[24];
    snprintf(text, sizeof text, "%u", (unsigned)index);
    struct result result = fixture_read(&f, COMMAND_LINDEX, 0, databases[key / NAMES],
                                        ARGS(name_of(key), slice_of(text)));
    result_assert_bulk(&result, slice_make(zeros, model[key].sizes[index]));
    result_free(&result);
}

static void run_model(uint64_t seed, unsigned steps) {
    struct prng prng;
    prng_seed(&prng, seed);
    memset(model, 0, sizeof model);
    run(IN(0, PROJECT_CREATE, ), ARGS(SLICE_U64(QUOTA)));
    while (steps-- > 0) {
        unsigned key = (unsigned)prng_below(&prng, (uint64_t)DATABASES * NAMES);
        random_step(&prng, key);
        assert_int_equal(machine_state(f.machine).used_bytes, model_usage());
        if (!model[key].is_string && model[key].count > 0) {
            compare_element(key, prng_below(&prng, model[key].count));
        }
    }
}

KEYSPACE_TEST(random_commands_match_a_model_and_leak_no_page) {
    run_model(tests_seed(), 1500);
    for (unsigned key = 0; key < DATABASES * NAMES; key++) {
        remove_key(key, false);
    }
    purge_everything();
}

/* A different digest means that replicas of different releases would diverge. */
KEYSPACE_TEST(the_stored_format_does_not_change) {
    const struct slice key = slice_of("l");
    push(0, key, 1000, 300);
    push(0, key, 1, 5000);
    run(IN(0, COPY_TO_DATABASE, ), ARGS(key, SLICE_U64(9), key));
    run(IN(1, LTRIM, ), ARGS(key, SLICE_U64(900), SLICE_U64(950)));
    run(IN(0, HSET, ), ARGS(slice_of("h"), key, key));
    run(IN(0, SADD, ), ARGS(slice_of("s"), key));
    run(IN(0, ZADD, ), ARGS(slice_of("z"), SLICE_U64(0), key));
    assert_int_equal(machine_state(f.machine).digest, UINT64_C(0x6f517f82bfc623a5));
}

/* ---- freeing pages ---- */

KEYSPACE_TEST(a_deletion_refunds_the_quota_at_once_and_frees_pages_in_steps) {
    push(0, slice_of("l"), 5000, 400);
    fixture_reopen(&f);
    run(IN(0, RENAME, ), ARGS(slice_of("l"), slice_of("m")));
    run(IN(0, DELETE, ), ARGS(slice_of("m")));
    assert_in_range(machine_state(f.machine).unflushed_rows, 1, 4);
    assert_int_equal(machine_state(f.machine).used_bytes, 0);
    for (uint64_t before; (before = page_bytes()) > 0;) {
        purge_step();
        assert_in_range(before - page_bytes(), 1, 256 * KIB);
        fixture_reopen(&f);
    }
    fixture_recount(&f);
}

KEYSPACE_TEST(writers_cannot_outrun_the_freeing_of_pages) {
    push(0, slice_of("l"), 2000, 400);
    uint64_t one_copy = page_bytes();
    for (unsigned i = 0; i < 20; i++) {
        push(0, slice_of("m"), 2000, 400);
        run(IN(0, DELETE, ), ARGS(slice_of("m")));
        purge_step();
        assert_in_range(page_bytes(), one_copy, 5 * one_copy);
    }
}

KEYSPACE_TEST(repeated_copies_free_their_own_garbage) {
    const struct slice key = slice_of("s"), copy = slice_of("copy");
    for (size_t size = 300; size < 600; size++) {
        run(IN(0, SADD, ), ARGS(key, slice_make(zeros, size)));
    }
    uint64_t one_copy = page_bytes();
    for (unsigned i = 0; i < 20; i++) {
        if (i < 10) {
            run(IN(0, COPY, ), ARGS(key, copy));
            run(IN(0, DELETE, ), ARGS(copy));
        } else {
            run(IN(0, SCOMBINE_STORE, ), ARGS(copy, key));
        }
        assert_in_range(page_bytes(), one_copy + 1, 3 * one_copy);
    }
    fixture_recount(&f);
}

KEYSPACE_TEST(a_project_takes_its_databases_and_pages_with_it) {
    for (unsigned database = DATABASES; database-- > 0;) {
        push(database, slice_of("l"), 100, 400);
    }
    run(IN(1, DELETE, ), ARGS(slice_of("l")));
    fixture_reopen(&f);
    run(IN(0, PROJECT_DELETE, ), NULL, 0);
    assert_int_equal(machine_state(f.machine).projects, 0);
    /* Once the usage records have expired, only their empty hidden project remains. */
    uint8_t name[PROJECT_OF_USAGE_SIZE];
    now_ms += (USAGE_DAYS + 2) * USAGE_DAY_MS;
    purge_step();
    assert_int_equal(machine_state(f.machine).digest,
                     digest_project(digest_seed(project_of_usage(slice_of("p"), name)), 0));
    assert_int_equal(page_bytes(), 0);
    fixture_recount(&f);
}

/* ---- limits and access ---- */

KEYSPACE_TEST(the_commands_of_a_transaction_share_the_work_limit) {
    enum { READS = 2100 };
    struct buffer read = {0}, write = {0};
    struct slice args[1 + READS + 1] = {SLICE_U64(0)};
    const struct slice key = slice_of("h");
    run(IN(0, HSET, ), ARGS(key, key, slice_make(zeros, sizeof zeros)));
    command_encode(&read, &IN(0, HSTRLEN, ), ARGS(key, key));
    command_encode(&write, &IN(0, HDEL, ), ARGS(key, key));
    for (unsigned i = 1; i <= READS + 1; i++) {
        args[i] = buffer_slice(i <= READS ? &read : &write);
    }
    uint64_t digest = machine_state(f.machine).digest;
    run(IN(0, TRANSACTION, ), args, READS + 2);
    assert_int_equal(machine_state(f.machine).digest, digest);
    run(IN(0, TRANSACTION, ), ARGS(args[0], args[1], args[READS + 1]));
    assert_int_equal(machine_state(f.machine).keys, 0);
    buffer_free(&read);
    buffer_free(&write);
}

KEYSPACE_TEST(the_tokens_of_a_project_guard_all_its_databases) {
    const struct slice key = slice_of("k");
    assert_int_equal(run(IN(1, SET, .token = COMMAND_TOKEN_SERVICE), ARGS(key, key)),
                     ERROR_NOPROJECT);
    run(IN(0, PROJECT_CREATE, ), ARGS(SLICE_U64(QUOTA)));
    for (uint64_t access = COMMAND_ACCESS_READONLY; access <= COMMAND_ACCESS_READWRITE; access++) {
        assert_int_equal(run(IN(1, SET, .token = access), ARGS(key, key)), ERROR_NOAUTH);
        run(IN(0, TOKEN_ADD, ),
            ARGS(SLICE_U64(access), SLICE_U64(access), slice_make(zeros, COMMAND_SALT_SIZE),
                 slice_make(zeros, COMMAND_HASH_SIZE)));
        assert_int_equal(run(IN(1, SET, .token = access), ARGS(key, key)),
                         access == COMMAND_ACCESS_READONLY ? ERROR_NOPERM : ERROR_NONE);
        run(IN(0, TOKEN_REVOKE, ), ARGS(SLICE_U64(access)));
        assert_int_equal(run(IN(1, SET, .token = access), ARGS(key, key)), ERROR_NOAUTH);
    }
}

static bool decodes(enum command_kind kind, struct slice project) {
    struct buffer bytes = {0};
    struct command command = {.kind = kind, .project = project};
    command_encode(&bytes, &command, NULL, 0);
    enum error_code code = command_decode(buffer_slice(&bytes), &command, NULL);
    buffer_free(&bytes);
    return code == ERROR_NONE;
}

TEST(an_operation_cannot_name_a_companion_or_an_invalid_database) {
    assert_true(decodes(COMMAND_CLEAR, slice_of("\4\17p")));
    assert_false(decodes(COMMAND_PROJECT_DELETE, slice_of("\4\17p")));
    assert_false(decodes(COMMAND_CLEAR, slice_of("\4\20p")));
    assert_false(decodes(COMMAND_CLEAR, slice_make("\4\0p", 3)));
    assert_false(decodes(COMMAND_CLEAR, slice_of("\4\1\1p")));
    assert_false(decodes(COMMAND_CLEAR, slice_of("\5\1p")));
}

KEYSPACE_TEST(only_collections_with_pages_need_the_worker) {
    push(0, slice_of("l"), 10, 10);
    assert_true(machine_changes_memory_only(f.machine, buffer_slice(&f.batch)));
    push(0, slice_of("l"), 10, 400);
    assert_false(machine_changes_memory_only(f.machine, buffer_slice(&f.batch)));
}

/* Both use keyspace.on_change, and the script's first write drops the abandoned listing. */
KEYSPACE_TEST(a_script_purges_its_overdue_keys_beside_a_paused_listing) {
    enum { KEYS = 10000 };
    struct buffer summary = {0}, writes[2] = {{0}};
    fill("p", KEYS, slice_of("v"), now_ms, 0);
    machine_allow_pauses(f.machine, true);
    struct result partial = fixture_read(&f, COMMAND_KEYS, 0, "p", ARGS(slice_of("*")));
    assert_true(machine_read_has_paused(f.machine));
    machine_allow_pauses(f.machine, false);
    buffer_put_u64(&summary, now_ms);
    buffer_put_u64(&summary, 0);
    result_encode(&summary, &(struct result){.kind = RESULT_NIL});
    for (unsigned i = 0; i < 2; i++) {
        command_encode(&writes[i], &IN(0, SET, .expiry_mode = COMMAND_EXPIRY_AFTER, .expiry_ms = 1),
                       ARGS(name_of(i), name_of(i)));
    }
    now_ms += 10000;
    run(IN(0, SCRIPT_REPLAY, ), ARGS(buffer_slice(&summary), SLICE_U64(0), buffer_slice(&writes[0]),
                                     buffer_slice(&writes[1])));
    expect_result(0, RESULT_NIL);
    assert_int_equal(machine_state(f.machine).keys, KEYS);
    result_free(&partial);
    buffer_free(&summary);
    buffer_free(&writes[0]);
    buffer_free(&writes[1]);
}
