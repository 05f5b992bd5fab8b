/* Random operations on two machines and on a plain model of what they should do. The machines get
 * the same entries in different portions, and flush, merge, crash and start again at different
 * times; results, counts and digest must stay equal.
 *
 * Run it with a seed as its argument to repeat a failure. */
#include <ctype.h>
#include <time.h>

#include "tests/unit/node/machine/file_looks.h"
#include "tests/unit/node/machine/machine_model/operations.h"
#include "tests/unit/node/machine/machine_model/storage.h"
#include "tests/unit/test.h"

#define OPERATIONS tests_rounds(100000, 250000)

enum {
    MAX_PENDING = 12, /* entries applied in one transaction, at most */
    RECOUNT_EVERY = 400
};

static struct fixture left;
static struct fixture right;
static struct storage left_storage = {.fixture = &left};
static struct storage right_storage = {.fixture = &right};
static struct buffer pending[MAX_PENDING];
static struct machine_entry entries[MAX_PENDING];
static unsigned n_pending;
static uint64_t operations;

static void raise_level(struct buffer *batch) {
    uint8_t level[8];
    bytes_put_u64(level, ++model.level);
    struct slice arg = slice_make(level, sizeof level);
    batch_add(batch, &(struct command){.kind = COMMAND_RAISE_LEVEL}, &arg, 1);
    expect((struct result){.kind = RESULT_OK});
}

static void random_batch(struct buffer *batch) {
    static uint64_t time_ms = 1000;
    time_ms += below(10) == 0 ? below(3000) : below(20);
    uint64_t sent_ms = below(50) == 0 ? time_ms - below(900) : time_ms;
    bool is_bulk = operations == 0 || below(40) == 0;
    /* With few bytes the first write to a project is refused and must not create it. */
    uint64_t quota = is_bulk ? UINT64_C(1) << 30 : below(8) == 0 ? below(100) : 3000 + below(9000);
    batch_begin(batch, sent_ms, quota);
    uint64_t now_ms = sent_ms > model.clock_ms ? sent_ms : model.clock_ms;
    model_advance(now_ms);
    if (is_bulk) {
        bulk_sets(batch, now_ms, quota);
        operations += 1000;
        return;
    }
    /* Of a single one all that it touches may be in memory. */
    uint64_t n = below(3) == 0 ? 1 : below(20);
    for (uint64_t i = 0; i < n; i++) {
        uint64_t pick = below(1000);
        if (model.level == 1 && operations > OPERATIONS / 3) {
            raise_level(batch);
        } else if (pick < 280) {
            random_set(batch, now_ms, quota);
        } else if (pick < 330) {
            set_with_token(batch, now_ms, quota);
        } else if (pick < 350) {
            random_administration(batch, now_ms, quota);
        } else if (pick < 500) {
            random_once(batch, now_ms, quota);
        } else if (pick < 570) {
            random_transaction(batch, now_ms, quota);
        } else if (pick < 850) {
            random_change(batch, now_ms, quota);
        } else if (pick < 890) {
            random_atomic(batch, now_ms, quota);
        } else if (pick < 990) {
            random_delete(batch);
        } else if (pick < 995) {
            batch_plain(batch, COMMAND_FENCE, "");
            expect((struct result){.kind = RESULT_OK});
        } else {
            random_clear(batch);
        }
    }
    operations += n + 1;
}

static bool is_wanted(const struct result *actual, const struct result *wanted) {
    bool any_text = wanted->kind == RESULT_ERROR && wanted->data.size == 0;
    return actual->kind == wanted->kind && actual->code == wanted->code &&
           actual->integer == wanted->integer &&
           (any_text || slice_equal(buffer_slice(&actual->data), buffer_slice(&wanted->data)));
}

/* The start of it, with a point for each byte that is no character. */
static const char *printable(const struct buffer *data) {
    static char texts[2][100];
    static unsigned next;
    char *text = texts[next++ % 2];
    size_t size = data->size < sizeof texts[0] ? data->size : sizeof texts[0] - 1;
    for (size_t i = 0; i < size; i++) {
        text[i] = isprint(data->data[i]) ? (char)data->data[i] : '.';
    }
    text[size] = '\0';
    return text;
}

static void fail_result(const struct result *actual, const struct result *wanted,
                        const char *what) {
    fail_msg("%s: kind %d, integer %" PRId64 ", '%s' instead of kind %d, integer %" PRId64 ", '%s'",
             what, (int)actual->kind, actual->integer, printable(&actual->data), (int)wanted->kind,
             wanted->integer, printable(&wanted->data));
}

/* Tells which one of the pending commands has this place among all of them. */
static void describe_command(size_t at, char *text, size_t size) {
    struct command_batch batch = {0};
    struct command command = {0};
    struct gateway_request_id request_id;
    unsigned next = 0;
    for (size_t i = 0; i <= at; i++) {
        while (batch.count == 0) {
            assert_int_equal(command_batch_decode(entries[next++].payload, &batch, NULL),
                             ERROR_NONE);
        }
        assert_int_equal(command_batch_next(&batch, &request_id, &command, NULL), ERROR_NONE);
        batch.count--;
    }
    struct reader args = reader_make(command.args);
    struct slice first = command.n_args > 0 ? command_next_arg(&args) : (struct slice){0};
    snprintf(text, size,
             "command %d, flags %x, expiry %d %" PRIu64 ", of '%.*s', about '%.*s', at %" PRIu64,
             (int)command.kind, command.flags, (int)command.expiry_mode, command.expiry_ms,
             (int)command.project.size, (const char *)command.project.data, (int)first.size,
             (const char *)first.data, batch.time_ms);
}

/* What was said to need memory alone must not look at files. */

static uint64_t applied_in_memory;
static uint64_t read_in_memory;

static enum error_code apply_some(struct fixture *fixture, unsigned first, unsigned n) {
    bool in_memory =
        n == 1 && machine_changes_memory_only(fixture->machine, entries[first].payload);
    unsigned looks = file_looks;
    enum error_code code = machine_apply(fixture->machine, entries + first, n, fixture_collect,
                                         fixture, &fixture->error);
    assert_true(!in_memory || file_looks == looks);
    applied_in_memory += in_memory;
    return code;
}

/* Applies what is pending in portions of random size, or in one. */
static void apply_to(struct storage *storage, bool at_once) {
    struct fixture *fixture = storage->fixture;
    fixture_drop_results(fixture);
    for (unsigned i = 0; i < n_pending;) {
        unsigned n = at_once ? n_pending : 1 + (unsigned)below(n_pending - i);
        if (apply_some(fixture, i, n) != ERROR_NONE) {
            fail_msg("apply: %s", fixture->error.message);
        }
        for (unsigned k = i; k < i + n; k++) {
            storage_note(storage, &entries[k]);
        }
        i += n;
        if (!at_once) {
            storage_step(storage);
        }
    }
    assert_int_equal(fixture->n_results, n_expected);
    for (size_t i = 0; i < n_expected; i++) {
        if (!is_wanted(&fixture->results[i], &expected[i])) {
            char what[256];
            describe_command(i, what, sizeof what);
            fail_result(&fixture->results[i], &expected[i], what);
        }
    }
}

static void compare_state(struct fixture *fixture, uint64_t index) {
    struct machine_state state = machine_state(fixture->machine);
    uint64_t keys = 0;
    uint64_t used_bytes = 0;
    for (unsigned p = 0; p < PROJECTS; p++) {
        keys += model.projects[p].keys;
        used_bytes += model.projects[p].used_bytes;
    }
    assert_int_equal(state.applied_index, index);
    assert_int_equal(state.level, model.level);
    assert_int_equal(state.clock_ms, model.clock_ms);
    assert_int_equal(state.keys, keys);
    assert_int_equal(state.used_bytes, used_bytes);
    if (model_next_expiry() != 0) {
        assert_in_range(state.next_expiry_ms, model.clock_ms + 1, model_next_expiry());
    }
}

static void compare_tokens(struct fixture *fixture, unsigned p) {
    const struct model_project *project = &model.projects[p];
    struct result result = fixture_read(fixture, COMMAND_TOKEN_LIST, 0, project_names[p], NULL, 0);
    struct result wanted = {.kind = project->exists ? RESULT_INTEGERS : RESULT_NIL};
    for (unsigned i = 1; i <= TOKENS; i++) {
        const struct token *token = &project->tokens[i];
        if (token->access != 0) {
            buffer_put_u64(&wanted.data, token->id);
            buffer_put_u64(&wanted.data, token->access);
            buffer_put_u64(&wanted.data, token->created_ms);
            buffer_put_u64(&wanted.data, token->expires_at_ms);
        }
    }
    if (!is_wanted(&result, &wanted)) {
        fail_result(&result, &wanted, project_names[p]);
    }
    result_free(&wanted);
    result_free(&result);
}

static struct result get(struct fixture *fixture, unsigned p, struct slice key) {
    struct command plain = {.kind = COMMAND_GET, .project = slice_of(project_names[p])};
    struct buffer encoded = {0};
    command_encode(&encoded, &plain, &key, 1);
    struct slice bytes = buffer_slice(&encoded);
    bool in_memory = machine_reads_memory_only(fixture->machine, &bytes, 1);
    buffer_free(&encoded);
    unsigned looks = file_looks;
    struct result result = fixture_read(fixture, COMMAND_GET, 0, project_names[p], &key, 1);
    assert_true(!in_memory || file_looks == looks);
    read_in_memory += in_memory;
    return result;
}

static void compare_reads(struct fixture *fixture) {
    for (unsigned i = 0; i < 20; i++) {
        unsigned p = (unsigned)below(PROJECTS);
        unsigned k = (unsigned)below(model.projects[p].n_keys);
        const struct model_row *row = &model.projects[p].rows[k];
        struct slice key = key_name(k);
        struct result result = get(fixture, p, key);
        if (row->exists) {
            result_assert_bulk(&result, slice_make(row->value, row->size));
        } else {
            assert_int_equal(result.kind, RESULT_NIL);
        }
        result_free(&result);
        result = fixture_read(fixture, COMMAND_GET_VERSION, 0, project_names[p], &key, 1);
        if (row->exists) {
            struct result wanted = {0};
            result_begin_array(&wanted, 2);
            result_add_bulk(&wanted, slice_make(row->value, row->size));
            result_add_integer(&wanted, (int64_t)row->version);
            if (!is_wanted(&result, &wanted)) {
                fail_result(&result, &wanted, "GET_VERSION");
            }
            result_free(&wanted);
        } else {
            assert_int_equal(result.kind, RESULT_NIL);
        }
        result_free(&result);
        result = fixture_read(fixture, COMMAND_PTTL, 0, project_names[p], &key, 1);
        int64_t left_ms =
            row->expires_at_ms != 0 ? (int64_t)(row->expires_at_ms - model.clock_ms) : -1;
        assert_int_equal(result.integer, row->exists ? left_ms : -2);
    }
    for (unsigned p = 0; p < PROJECTS; p++) {
        struct result usage = fixture_read(fixture, COMMAND_USAGE, 0, project_names[p], NULL, 0);
        assert_int_equal(bytes_get_u64(usage.data.data), model.projects[p].keys);
        assert_int_equal(bytes_get_u64(usage.data.data + 8), model.projects[p].used_bytes);
        assert_int_equal(bytes_get_u64(usage.data.data + 16), model.projects[p].quota);
        result_free(&usage);
        compare_tokens(fixture, p);
    }
}

/* Checks the keys of a page; returns the cursor of the next one. */
static uint64_t compare_page(const struct result *page, const struct model_project *project,
                             unsigned *next) {
    struct reader reader = reader_make(buffer_slice(&page->data));
    assert_int_equal(reader_u32(&reader), 2);
    assert_int_equal(reader_u8(&reader), RESULT_TAG_BULK);
    struct slice text = reader_bytes(&reader);
    char cursor[24] = {0};
    memcpy(cursor, text.data, text.size);
    assert_int_equal(reader_u8(&reader), RESULT_TAG_ARRAY);
    for (uint32_t n = reader_u32(&reader); n > 0; n--) {
        while (*next < project->n_keys && !project->rows[*next].exists) {
            ++*next;
        }
        assert_int_equal(reader_u8(&reader), RESULT_TAG_BULK);
        assert_true(slice_equal(reader_bytes(&reader), key_name((*next)++)));
    }
    assert_true(reader_done(&reader));
    return strtoull(cursor, NULL, 10);
}

/* A scan answers the keys that there are, in order, and a random key is one of them. */
static void compare_keys(struct fixture *fixture, unsigned p) {
    const struct model_project *project = &model.projects[p];
    uint8_t numbers[2][8];
    unsigned next = 0;
    uint64_t cursor = 0;
    bytes_put_u64(numbers[1], 1 + below(2000));
    do {
        bytes_put_u64(numbers[0], cursor);
        struct slice args[] = {slice_make(numbers[0], 8), slice_make(numbers[1], 8), slice_of("*")};
        struct result page = fixture_read(fixture, COMMAND_SCAN, 0, project_names[p], args, 3);
        cursor = compare_page(&page, project, &next);
        result_free(&page);
    } while (cursor != 0);
    while (next < project->n_keys) {
        assert_false(project->rows[next++].exists);
    }
    struct slice seed = slice_make(numbers[1], 8);
    struct result key = fixture_read(fixture, COMMAND_RANDOM_KEY, 0, project_names[p], &seed, 1);
    assert_int_equal(key.kind, project->keys > 0 ? RESULT_BULK : RESULT_NIL);
    if (project->keys > 0) {
        struct slice name = buffer_slice(&key.data);
        int64_t exists = 0;
        for (unsigned k = 0; k < project->n_keys; k++) {
            exists += project->rows[k].exists && slice_equal(key_name(k), name);
        }
        assert_int_equal(exists, 1);
    }
    result_free(&key);
}

static void run_transaction(uint64_t *index) {
    n_pending = 1 + (unsigned)below(MAX_PENDING);
    for (unsigned i = 0; i < n_pending; i++) {
        model.index = ++*index;
        random_batch(&pending[i]);
        entries[i] = (struct machine_entry){.index = model.index,
                                            .term = 1,
                                            .kind = MACHINE_COMMANDS,
                                            .payload = buffer_slice(&pending[i])};
    }
    apply_to(&left_storage, true);
    apply_to(&right_storage, false);
    for (size_t i = 0; i < n_expected; i++) {
        result_free(&expected[i]);
    }
    n_expected = 0;
    compare_state(&left, *index);
    compare_state(&right, *index);
    assert_true(machine_state(left.machine).digest == machine_state(right.machine).digest);
}

static void compare_everything(void) {
    uint64_t digest = model_digest();
    struct storage *storages[] = {&left_storage, &right_storage};
    for (int i = 0; i < 2; i++) {
        struct fixture *fixture = storages[i]->fixture;
        assert_true(machine_state(fixture->machine).digest == digest);
        compare_reads(fixture);
        if (below(2) == 0) {
            storage_finish(storages[i]);
            fixture_recount(fixture);
        }
    }
}

TEST(machine_follows_the_model) {
    uint64_t index = 0;
    /* Few batches touch nothing but what is in memory; some seeds come to one late. */
    for (unsigned round = 1; operations < OPERATIONS || (applied_in_memory == 0 && round < 5000);
         round++) {
        run_transaction(&index);
        storage_step(&left_storage);
        storage_step(&right_storage);
        if (below(10) == 0) {
            compare_keys(below(2) == 0 ? &left : &right, (unsigned)below(PROJECTS));
        }
        if (round % (RECOUNT_EVERY / MAX_PENDING) == 0) {
            compare_everything();
        }
    }
    compare_everything();
    print_message(
        "%" PRIu64 " operations in %" PRIu64 " entries; %" PRIu64 " rows expired, %" PRIu64
        " purges left rows over, %" PRIu64 " refusals by quota, %" PRIu64 " clears, %" PRIu64
        " retries, %" PRIu64 " sessions expired, %" PRIu64 " projects deleted, %" PRIu64
        " writes by token, %" PRIu64 " refused, %" PRIu64 " tokens expired, %" PRIu64
        " transactions, %" PRIu64 " refused, %" PRIu64 " atomic writes, %" PRIu64 " refused\n",
        operations, index, reached.purged_rows, reached.partial_purges, reached.quota_refusals,
        reached.clears, reached.retries, reached.sessions_expired, reached.project_deletions,
        reached.token_uses, reached.token_refusals, reached.expired_tokens, reached.transactions,
        reached.transactions_refused, reached.atomics, reached.atomics_refused);
    const struct storage_reached *files = &storage_reached;
    print_message("%" PRIu64 " commits, %" PRIu64 " of an older state, %" PRIu64 " failed; %" PRIu64
                  " merges, %" PRIu64 " snapshots, %" PRIu64 " conversions, %" PRIu64
                  " crashes with %" PRIu64 " entries to replay\n",
                  files->flushes, files->older, files->failures, files->merges, files->exports,
                  files->conversions, files->crashes, files->replayed);
    assert_true(files->flushes > 0 && files->older > 0 && files->failures > 0);
    assert_true(files->merges > 0 && files->exports > 0 && files->conversions > 0);
    assert_true(files->crashes > 0 && files->replayed > 0);
    assert_true(reached.purged_rows > 0 && reached.partial_purges > 0 &&
                reached.quota_refusals > 0 && reached.clears > 0);
    print_message("%" PRIu64 " times applied and %" PRIu64 " times read in memory\n",
                  applied_in_memory, read_in_memory);
    assert_true(applied_in_memory > 0 && read_in_memory > 0);
    assert_true(reached.increments > 0 && reached.conditions_held > 0);
    assert_true(reached.retries > 0 && reached.sessions_expired > 0);
    assert_true(reached.project_deletions > 0 && reached.token_uses > 0 &&
                reached.token_refusals > 0);
    assert_true(reached.expired_tokens > 0 && reached.transactions > 0 &&
                reached.transactions_refused > 0);
    assert_true(reached.atomics > 0 && reached.atomics_refused > 0);
}

static int setup(void **state) {
    (void)state;
    model.level = 1;
    for (unsigned p = 0; p < PROJECTS; p++) {
        unsigned n_keys = p == BULK ? BULK_KEYS : SMALL_KEYS;
        model.projects[p].n_keys = n_keys;
        model.projects[p].rows = mem_zalloc(n_keys, sizeof(struct model_row));
    }
    fixture_make(&left);
    fixture_make(&right);
    return 0;
}

static int teardown(void **state) {
    (void)state;
    storage_free(&left_storage);
    storage_free(&right_storage);
    fixture_destroy(&left);
    fixture_destroy(&right);
    for (unsigned p = 0; p < PROJECTS; p++) {
        for (unsigned k = 0; k < model.projects[p].n_keys; k++) {
            mem_free(model.projects[p].rows[k].value);
        }
        mem_free(model.projects[p].rows);
    }
    for (unsigned i = 0; i < MAX_PENDING; i++) {
        buffer_free(&pending[i]);
    }
    for (unsigned s = 0; s < SESSIONS; s++) {
        model_forget_session(&model.sessions[s]);
    }
    mem_free(expected);
    return 0;
}

int main(int argc, char **argv) {
    uint64_t seed = argc > 1 ? strtoull(argv[1], NULL, 10) : tests_seed();
    prng_seed(&prng, seed);
    return tests_run(setup, teardown);
}
