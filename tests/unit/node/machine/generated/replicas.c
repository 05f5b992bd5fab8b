#include "tests/unit/node/machine/generated/replicas.h"

#include <inttypes.h>

#include "base/prng.h"
#include "base/threshold.h"
#include "node/lsm/row/digest.h"
#include "node/machine/codec/admission.h"
#include "node/machine/persist/instance.h"
#include "tests/unit/node/machine/generated/contention.h"
#include "tests/unit/node/machine/generated/coverage.h"
#include "tests/unit/node/machine/generated/event_gaps.h"
#include "tests/unit/node/machine/generated/key_history.h"
#include "tests/unit/node/machine/machine_fixture.h"

enum { ENTRIES_PER_TERM = 100, ALL_EVENTS_BYTES = 16 << 20 };

static struct fixture primary, twin;
static struct prng prng;
static bool has_low_thresholds;
static bool limits_sessions;
static uint64_t default_quota;
static uint64_t share_bytes;
static uint64_t received_index; /* of a snapshot that the twin has not installed, or 0 */

/* The entries that the twin may have to replay, each as u64 index, u32+ payload, u32+ outcome
 * and u32+ events. */
static struct buffer unflushed;

static struct buffer batch;
static struct result *receivers[ENTRY_WRITES_MAX];
static unsigned n_proposed;

/* This replaces the product's function at link time. */
uint64_t threshold_value(const char *name, uint64_t standard) {
    static const struct {
        const char *name;
        uint64_t value;
    } lowered[] = {
        {"ROW_PACKED_MAX", 256},         {"BLOCK_ROWS_MAX", 4},    {"STEP_PAGES_MIN", 1},
        {"GAP_TOMBSTONES_MIN", 1},       {"WALK_STEP_WORK", 4},    {"LISTING_STEP_WORK", 4},
        {"ORDINARY_WORK", 16},           {"CREDIT_INITIAL", 4096}, {"CREDIT_FREE_REPLY", 64},
        {"CREDIT_FREE_MEMORY", 512},     {"STEP_ROWS_MIN", 1},     {"STEP_ROWS_MAX", 2},
        {"MIRROR_RETAINED_BYTES", 16384}};
    for (size_t i = 0; has_low_thresholds && i < sizeof lowered / sizeof lowered[0]; i++) {
        if (strcmp(name, lowered[i].name) == 0) {
            return lowered[i].value;
        }
    }
    return strcmp(name, "SHARE_BYTES_MAX") == 0     ? share_bytes
           : strcmp(name, "CLEARED_BYTES_MAX") == 0 ? 0
                                                    : standard;
}

static void expect_success(const struct fixture *replica, enum error_code code) {
    if (code != ERROR_NONE) {
        fail_msg("%s", replica->error.message);
    }
}

bool results_are_equal(const struct result *a, const struct result *b) {
    return a->kind == b->kind && a->code == b->code && a->integer == b->integer &&
           slice_equal(buffer_slice(&a->data), buffer_slice(&b->data));
}

/* ---- entries ---- */

struct outcome {
    struct buffer bytes;
    struct command_batch commands; /* only for the primary */
};

static void on_result(void *data, uint64_t index, struct gateway_request_id id,
                      struct result *result) {
    struct outcome *outcome = data;
    (void)index;
    result_encode(&outcome->bytes, result);
    if (outcome->commands.count == 0) {
        return;
    }
    const struct command command = command_view(command_batch_next_bytes(&outcome->commands));
    coverage_note_operation(&command, result);
    if (id.boot != 0 && receivers[id.sequence] != NULL) {
        *receivers[id.sequence] = *result;
        *result = (struct result){0};
    }
}

/* Returns the entry's results and the state after it. The digest omits some state that
 * decides later results. */
static struct buffer apply(struct fixture *replica, struct slice payload,
                           struct machine_events *events) {
    uint64_t index = machine_applied_index(replica->machine) + 1;
    const struct machine_entry entry = {index, 1 + index / ENTRIES_PER_TERM, MACHINE_COMMANDS,
                                        payload};
    struct outcome outcome = {0};
    if (replica == &primary) {
        expect_success(replica, command_batch_decode(payload, &outcome.commands, &replica->error));
    }
    share_bytes = 1 + digest_mix(index) % (UINT64_C(512) << index % 7);
    machine_record_events(replica->machine, events);
    expect_success(
        replica, machine_apply(replica->machine, &entry, 1, on_result, &outcome, &replica->error));
    machine_record_events(replica->machine, NULL);
    if (replica == &primary) {
        key_history_check(primary.machine, buffer_slice(&events->bytes));
    }
    buffer_put_u64(&outcome.bytes, machine_state(replica->machine).digest);
    credits_encode(&replica->machine->executor.credits, &outcome.bytes);
    buffer_put_u64(&outcome.bytes, replica->machine->catalog.state.clock_ms);
    buffer_put_u64(&outcome.bytes, replica->machine->catalog.projects.last_id);
    return outcome.bytes;
}

static void catch_up(size_t events_bytes) {
    size_t flushed_bytes = 0;
    for (struct reader log = reader_make(buffer_slice(&unflushed)); log.rest.size > 0;) {
        uint64_t index = reader_u64(&log);
        struct slice payload = reader_bytes(&log), expected = reader_bytes(&log);
        struct slice all_events = reader_bytes(&log);
        if (index <= twin.machine->flushed.applied_index) {
            flushed_bytes = unflushed.size - log.rest.size;
        } else if (index > machine_applied_index(twin.machine)) {
            struct machine_events events = {.limit_bytes = events_bytes};
            contention_begin(twin.machine);
            struct buffer outcome = apply(&twin, payload, &events);
            contention_end(twin.machine);
            if (!slice_equal(buffer_slice(&outcome), expected) ||
                (events_bytes == ALL_EVENTS_BYTES &&
                 !slice_equal(buffer_slice(&events.bytes), all_events))) {
                fail_msg("entry %" PRIu64 " has other results, events or digests on the twin",
                         index);
            }
            event_gaps_check(&events, all_events);
            machine_events_free(&events);
            buffer_free(&outcome);
        }
    }
    if (flushed_bytes > 0) {
        buffer_consume(&unflushed, flushed_bytes);
    }
}

/* ---- the twin's storage ---- */

static void end_flush(bool is_written) {
    if (is_written) {
        expect_success(&twin, machine_write_flush(twin.machine, &twin.error));
    }
    expect_success(&twin, machine_end_flush(twin.machine, is_written, &twin.error));
}

static void install_snapshot(void) {
    char path[2 * FIXTURE_PATH_SIZE];
    snprintf(path, sizeof path, "%s/staged", twin.directory);
    expect_success(&twin, machine_export(twin.machine, path, &twin.error));
    machine_abandon(twin.machine);
    expect_success(&twin, machine_replace(&twin.options, path, &twin.error));
    fixture_open(&twin);
}

/* A crash can interrupt an installation. An earlier release then ignores the snapshot, and may
 * apply more entries to the old database. The next start must keep the newer of the two. */
static void interrupt_installation(void) {
    char path[2 * FIXTURE_PATH_SIZE];
    snprintf(path, sizeof path, "%s.received", twin.path);
    uint64_t index = machine_applied_index(twin.machine);
    if (received_index == 0) {
        expect_success(&twin, machine_export(twin.machine, path, &twin.error));
        received_index = index;
    }
    if (prng_below(&prng, 3) == 0) {
        fixture_reopen(&twin);
        assert_int_equal(machine_applied_index(twin.machine), index);
        assert_int_not_equal(access(path, F_OK), 0);
        key_history_compare(twin.machine);
        coverage_note_situation(index > received_index ? SITUATION_OUTDATED_SNAPSHOT
                                                       : SITUATION_CURRENT_SNAPSHOT);
        received_index = 0;
    }
}

/* The first build of release 7 could store such a digest. Later entries show whether it is gone. */
static void repair_wrong_digest(void) {
    twin.machine->catalog.state.digest += 1 + prng_below(&prng, UINT32_MAX);
    machine_close(twin.machine);
    expect_success(&twin, machine_open(&twin.machine, &twin.options, &twin.error));
    fixture_crash(&twin);
}

/* The restore of a project returns popped elements in memory, and must leave the files alone. */
static void return_receipts_in_a_copy(void) {
    const struct projects *projects = &primary.machine->catalog.projects;
    machine_close(twin.machine);
    expect_success(&twin, machine_open_to_read(&twin.machine, &twin.options, &twin.error));
    for (size_t i = 0; i < projects->count; i++) {
        if (projects->by_id[i]->kind == PROJECT_OF_USER) {
            expect_success(&twin, machine_return_receipts(
                                      twin.machine, project_name(projects->by_id[i]), &twin.error));
        }
    }
    fixture_crash(&twin);
}

static void disturb_twin(void) {
    uint64_t choice = prng_below(&prng, 500);
    twin.options.rows_bytes = prng_below(&prng, 3) * FIXTURE_ROWS_BYTES;
    if (machine_is_flushing(twin.machine)) {
        if (choice < 100) {
            end_flush(choice >= 10);
        }
    } else if (received_index != 0 || choice == 19) {
        interrupt_installation();
    } else if (choice == 20) {
        fixture_crash(&twin);
        catch_up(16 + prng_below(&prng, UINT64_C(64) << prng_below(&prng, 5)));
        key_history_compare(twin.machine);
    } else if (choice < 10) {
        machine_begin_flush(twin.machine);
    } else if (choice < 13) {
        fixture_recount(&twin);
        fixture_merge_all(&twin);
    } else if (choice < 16) {
        (choice == 13 ? fixture_reopen : fixture_crash)(&twin);
        catch_up(ALL_EVENTS_BYTES);
        key_history_compare(twin.machine);
    } else if (choice == 16) {
        install_snapshot();
        key_history_compare(twin.machine);
    } else if (choice < 19 && replicas_state().level >= MACHINE_LEVEL_7) {
        bool repairs = choice == 17 && replicas_state().level == MACHINE_LEVEL_7;
        (repairs ? repair_wrong_digest : return_receipts_in_a_copy)();
        key_history_compare(twin.machine);
    }
}

/* ---- the log ---- */

static void replicate(struct buffer *payload) {
    unsigned level = replicas_state().level;
    command_batch_set_budget(payload->data, level >= MACHINE_LEVEL_6 ? COMMAND_BUDGET_UNIT : 0);
    bool is_limited = level >= MACHINE_LEVEL_7 && prng_below(&prng, 8) == 0;
    command_batch_set_share(payload->data, is_limited);
    if ((is_limited || limits_sessions) && level >= MACHINE_LEVEL_8) {
        command_batch_set_once_bytes(payload->data, SESSION_MEMORY_BYTES);
    }
    struct machine_events events = {.limit_bytes = ALL_EVENTS_BYTES};
    struct buffer outcome = apply(&primary, buffer_slice(payload), &events);
    buffer_put_u64(&unflushed, machine_applied_index(primary.machine));
    buffer_put_bytes(&unflushed, buffer_slice(payload));
    buffer_put_bytes(&unflushed, buffer_slice(&outcome));
    buffer_put_bytes(&unflushed, buffer_slice(&events.bytes));
    machine_events_free(&events);
    buffer_free(&outcome);
    catch_up(ALL_EVENTS_BYTES);
    disturb_twin();
}

void replicas_limit_sessions(void) {
    limits_sessions = true;
}

static void set_time(struct buffer *payload, uint64_t time_ms) {
    bytes_put_u64(payload->data + 1, time_ms);
}

void replicas_propose(struct slice command, uint32_t gateway, struct result *result) {
    assert_true(n_proposed < ENTRY_WRITES_MAX);
    expect_success(&primary,
                   admission_check_operation(command, true, &(struct command){0}, &primary.error));
    command_batch_add(&batch, (struct gateway_request_id){gateway, 1, n_proposed}, command);
    receivers[n_proposed++] = result;
}

void replicas_propose_number(struct command command, uint64_t number, uint32_t gateway) {
    struct buffer encoded = {0};
    command_encode_numbers(&encoded, &command, &number, 1);
    replicas_propose(buffer_slice(&encoded), gateway, NULL);
    buffer_free(&encoded);
}

/* An entry with an earlier time must leave the clock where it is. */
void replicas_commit(uint64_t elapsed_ms) {
    uint64_t time_ms = replicas_state().clock_ms + elapsed_ms;
    set_time(&batch, elapsed_ms > 0 ? time_ms : time_ms - prng_below(&prng, 100));
    replicate(&batch);
    assert_int_equal(replicas_state().clock_ms, time_ms);
    batch_begin(&batch, 0, default_quota);
    n_proposed = 0;
}

void replicas_purge(void) {
    struct fixture *leader = prng_below(&prng, 2) == 0 ? &primary : &twin;
    struct buffer purge = {0};
    uint64_t now_ms = replicas_state().clock_ms;
    expect_success(leader,
                   machine_plan_purge(leader->machine, now_ms, true, &purge, &leader->error));
    if (purge.size > 0) {
        set_time(&purge, now_ms);
        if (n_proposed > 0) { /* These writes overtake the plan, and may make it obsolete. */
            replicas_commit(0);
        }
        replicate(&purge);
    }
    buffer_free(&purge);
}

/* ---- reads ---- */

/* These report a replica's own statistics or cursors. */
static bool differs_between_replicas(const struct command *command) {
    static const enum command_kind kinds[] = {COMMAND_PROJECT_INFO, COMMAND_INFO_COUNTS,
                                              COMMAND_INFO_KEYSPACE, COMMAND_PURGE_DELAY,
                                              COMMAND_SPLIT_POINT};
    for (size_t i = 0; i < sizeof kinds / sizeof kinds[0]; i++) {
        if (command->kind == kinds[i]) {
            return true;
        }
    }
    return false;
}

static struct result read_from(struct fixture *replica, const struct command *command) {
    struct result result = {0};
    bool has_paused = true;
    machine_set_read_time(replica->machine, replica->machine->catalog.state.clock_ms);
    for (unsigned n_steps = 0, n_done; has_paused; n_steps++) {
        assert_true(n_steps < 10000);
        result_free(&result);
        machine_allow_pauses(replica->machine, replica == &twin);
        contention_begin(twin.machine);
        expect_success(
            replica, machine_read(replica->machine, command, 1, &result, &n_done, &replica->error));
        contention_end(twin.machine);
        has_paused = machine_read_has_paused(replica->machine);
        machine_allow_pauses(replica->machine, false);
    }
    return result;
}

struct result replicas_read(struct slice command) {
    struct command read;
    expect_success(&primary, admission_check_operation(command, false, &read, &primary.error));
    struct result result = read_from(&primary, &read), other = read_from(&twin, &read);
    /* A walk that pauses gets a new budget for each step. */
    bool is_cut_short = (command_all_traits(&read) & TRAIT_WALKS) != 0 &&
                        (read.kind == COMMAND_READ_TRANSACTION || result_is_limit(&result) ||
                         result_is_limit(&other));
    if (!results_are_equal(&result, &other) && !differs_between_replicas(&read) && !is_cut_short) {
        fail_msg("%s has another result on the twin after entry %" PRIu64,
                 operation_name(read.kind), replicas_state().applied_index);
    }
    coverage_note_operation(&read, &result);
    result_free(&other);
    return result;
}

/* ---- the shard ---- */

struct machine_state replicas_state(void) {
    return machine_state(primary.machine);
}

void replicas_open(uint64_t seed, unsigned level) {
    char directory[] = "/tmp/test-generated-XXXXXX";
    assert_non_null(mkdtemp(directory));
    prng_seed(&prng, seed);
    key_history_reset();
    unflushed.size = received_index = n_proposed = 0;
    limits_sessions = false;
    has_low_thresholds = prng_below(&prng, 2) == 0;
    default_quota = UINT64_C(2000) << 2 * prng_below(&prng, 6);
    fixture_begin(&twin, directory);
    twin.options.shard = 0;
    twin.options.budget_bytes = COMMAND_BUDGET_UNIT;
    primary = (struct fixture){.options = twin.options};
    primary.options.path = "/primary";
    primary.options.is_in_memory = true;
    primary.options.rows_bytes = 16 * MIB;
    fixture_open(&twin);
    fixture_open(&primary);
    primary.machine->executor.sampling =
        (struct check_sampling){.checks_all_requests = true, .checks_all_entries = true};
    batch_begin(&batch, 0, default_quota);
    for (unsigned next = MACHINE_LEVEL_2; next <= level; next++) {
        replicas_propose_number((struct command){.kind = COMMAND_RAISE_LEVEL}, next, 0);
    }
    replicas_commit(UINT64_C(1700000000000));
    assert_true(primary.machine->executor.entry_check.rows_were_sound);
}

void replicas_close(void) {
    if (machine_is_flushing(twin.machine)) {
        end_flush(true);
    }
    fixture_reopen(&twin);
    expect_success(&twin, machine_check(twin.machine, &twin.error));
    fixture_destroy(&twin);
    fixture_end(&primary);
    buffer_free(&unflushed);
    buffer_free(&batch);
}
