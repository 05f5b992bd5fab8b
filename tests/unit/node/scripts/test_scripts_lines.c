/* Which scripts run when: node/scripts/scripts.c between a router and sandboxes that stand here. */
#include "node/scripts/scripts.h"

#include "base/limits.h"
#include "base/mem.h"
#include "node/machine/machine.h"
#include "node/scripts/messages.h"
#include "tests/unit/test.h"

enum { CALLS = 2, COMMITTED = 9, ENTRY = 10 };

static struct {
    struct scripts *scripts;
    uint64_t now_ms;

    /* The router. */
    struct router_script calls[CALLS];
    unsigned n_calls;
    uint64_t fenced; /* scripts of this node are void */
    uint64_t applied;
    struct gateway_request_id lost; /* node 0: none */
    unsigned n_proposed;
    const char *answer; /* that is to come, NULL: none */
    bool is_gone;       /* the router, before the scripts */
    bool is_full;       /* no space is left */
    bool has_text;      /* the shard has the text of every script */
    bool refuses_entries;
    bool is_decided; /* the first script of each batch */
    unsigned level;
    uint64_t project_id;
    int64_t reserve_used;
    struct op *waiting_read; /* needs the proposed entry */

    /* The sandboxes. */
    unsigned free;
    unsigned begun;
    bool is_ready;
    unsigned told;   /* to end their scripts */
    unsigned killed; /* at once */
    void *work;
    struct buffer says;
    struct buffer batch;  /* the latest BATCH frame */
    struct buffer tenant; /* of that batch */
    unsigned n_replies;
} w;

/* ---- the router ---- */

bool router_take_script(struct router *router, struct router_script *script) {
    (void)router;
    assert_false(w.is_gone);
    if (w.n_calls == 0) {
        return false;
    }
    *script = w.calls[--w.n_calls];
    return true;
}

bool router_wants_script(const struct router *router, const struct router_script *script) {
    (void)router;
    return script->request_id.node != w.fenced;
}

bool router_refuses_script(const struct router *router, unsigned shard, bool grows,
                           struct result *result) {
    (void)router;
    (void)shard;
    if (w.is_full && grows) {
        result_set_error(result, ERROR_NOSPACE, "full");
    }
    return w.is_full && grows;
}

bool router_lacks_memory_for_script(const struct router *router, struct slice project,
                                    size_t size) {
    (void)router;
    (void)project;
    (void)size;
    return false;
}

int64_t *router_script_reserve_used(struct router *router, unsigned shard) {
    (void)router;
    (void)shard;
    return &w.reserve_used;
}

bool router_propose_scripts(struct router *router, unsigned shard, struct payload *batch,
                            uint64_t time_ms, uint64_t *index) {
    (void)router;
    (void)shard;
    (void)batch;
    (void)time_ms;
    w.n_proposed += !w.refuses_entries;
    *index = ENTRY;
    return !w.refuses_entries;
}

bool router_take_lost_script(struct router *router, struct gateway_request_id *request_id) {
    (void)router;
    *request_id = w.lost;
    w.lost.node = 0;
    return request_id->node != 0;
}

uint64_t router_committed(const struct router *router, unsigned shard) {
    (void)router;
    (void)shard;
    return COMMITTED;
}

uint64_t router_applied(const struct router *router, unsigned shard) {
    (void)router;
    (void)shard;
    return w.applied;
}

void router_answer_script(struct router *router, const struct router_script *script,
                          struct result *result) {
    (void)router;
    (void)script;
    assert_non_null(w.answer);
    assert_true(slice_equal(buffer_slice(&result->data), slice_of(w.answer)));
    w.answer = NULL;
}

void router_hold(struct router *router, unsigned shard, struct slice project,
                 struct router_hold *hold) {
    (void)router;
    (void)shard;
    (void)project;
    (void)hold;
}

void router_release_hold(struct router_hold *hold) {
    (void)hold;
}

bool router_take_script_turn(struct router *router, unsigned shard, struct slice project) {
    (void)router;
    (void)shard;
    (void)project;
    return true;
}

void router_renew_hold(struct router_hold *hold) {
    (void)hold;
}

void router_report_script_time(struct router *router, const struct router_script *script,
                               uint32_t cpu_ms) {
    (void)router;
    (void)script;
    (void)cpu_ms;
    assert_true(w.level >= MACHINE_LEVEL_6);
}

void router_renew_script(struct router *router, const struct router_script *script) {
    (void)router;
    (void)script;
    assert_true(w.level >= MACHINE_LEVEL_6);
}

bool router_runs_long_request(const struct router *router, unsigned shard) {
    (void)router;
    (void)shard;
    return false;
}

uint64_t router_renewal_ms(const struct router *router) {
    (void)router;
    return 250;
}

unsigned router_level(const struct router *router, unsigned shard) {
    (void)router;
    (void)shard;
    return w.level;
}

static void answer_rows(struct op *op) {
    struct result rows = {.kind = RESULT_BULK};
    buffer_put_u64(&rows.data, w.project_id);
    if (op->command.data[0] == COMMAND_SCRIPT_BEGIN) {
        buffer_put_u32(&rows.data, LIMIT_SCRIPT_CPU_LEVEL_5_MS);
        buffer_put_u32(&rows.data, LIMIT_COMMAND_WORK);
        buffer_put_u8(&rows.data, w.is_decided);
    }
    op->done(op, &rows);
    result_free(&rows);
}

/* Nothing has been written but texts. */
void router_submit(struct router *router, struct op *op) {
    struct result texts = {0}, usage = {.kind = RESULT_INTEGERS}, both = {0};
    (void)router;
    if (op->command.data[0] == COMMAND_SCRIPT_ROWS || op->command.data[0] == COMMAND_SCRIPT_BEGIN) {
        if (op->min_index == ENTRY) {
            w.waiting_read = op;
        } else {
            answer_rows(op);
        }
        return;
    }
    if (op->command.data[0] == COMMAND_DBSIZE) {
        op->done(op, &(struct result){.kind = RESULT_INTEGER});
        return;
    }
    /* A text that was acknowledged is found, though another node may have seen it first. */
    assert_int_equal(op->level, READ_SESSION);
    assert_int_equal(op->min_index, COMMITTED);
    result_begin_array(&texts, 1);
    if (w.has_text) {
        result_add_bulk(&texts, slice_of("return 1"));
    } else {
        result_add_nil(&texts);
    }
    for (unsigned i = 0; i < 3; i++) {
        buffer_put_u64(&usage.data, 0);
    }
    result_begin_results(&both, 2);
    result_add_result(&both, &texts);
    result_add_result(&both, &usage);
    op->done(op, &both);
    result_free(&texts);
    result_free(&usage);
}

bool router_supports_scripts(const struct router *router, unsigned shard) {
    (void)router;
    (void)shard;
    return true;
}

uint64_t router_time_ms(const struct router *router, unsigned shard) {
    (void)router;
    (void)shard;
    return w.now_ms;
}

/* ---- the sandboxes ---- */

unsigned sandboxes_capacity(const struct sandboxes *all) {
    (void)all;
    return LIMIT_SCRIPTS_RUNNING;
}

unsigned sandboxes_available(const struct sandboxes *all) {
    (void)all;
    return w.free;
}

void sandboxes_begin_batch(struct sandboxes *all, struct slice tenant, void *work,
                           struct buffer *frame) {
    (void)all;
    buffer_assign(&w.tenant, tenant);
    assert_true(w.free > 0);
    w.free--;
    w.begun++;
    w.work = work;
    buffer_assign(&w.batch, buffer_slice(frame));
    buffer_free(frame);
}

void sandboxes_reply(struct sandboxes *all, void *work, struct buffer *frame) {
    (void)all;
    (void)work;
    w.n_replies++;
    buffer_free(frame);
}

void sandboxes_end_batch(struct sandboxes *all, void *work) {
    (void)all;
    assert_ptr_equal(work, w.work);
    w.free++;
}

bool sandboxes_is_ready(const struct sandboxes *all, const void *work) {
    (void)all;
    (void)work;
    return w.is_ready;
}

void sandboxes_kill(struct sandboxes *all, void *work, bool hard) {
    (void)all;
    (void)work;
    *(hard ? &w.killed : &w.told) += 1;
}

bool sandboxes_take_event(struct sandboxes *all, struct sandbox_event *event) {
    (void)all;
    if (w.says.size > 0 && w.says.data[0] == SCRIPT_DONE) {
        buffer_put_u8(&w.says, true); /* The batch's only source has compiled. */
    }
    *event =
        (struct sandbox_event){.kind = SANDBOX_FRAME_RECEIVED, .work = w.work, .frame = w.says};
    w.says = (struct buffer){0};
    return event->frame.size > 0;
}

/* ---- what happens ---- */

static void call_with(uint32_t node, uint8_t flags) {
    static const char sha[] = "0123456789012345678901234567890123456789";
    const struct command command = {.kind = COMMAND_EVAL, .project = slice_of("p")};
    struct router_script *script = &w.calls[w.n_calls++];
    struct buffer call = {0};
    script_call_encode(&call, flags, slice_of(sha), slice_of("return 1"), NULL, 0, NULL, 0);
    struct slice arg = buffer_slice(&call);
    *script = (struct router_script){.request_id = {.node = node, .sequence = 7}};
    command_encode(&script->command, &command, &arg, 1);
    buffer_free(&call);
}

static void call_from(uint32_t node) {
    call_with(node, SCRIPT_CALL_HAS_SOURCE);
}

/* The next of the scripts saw a key that is missing, or none but what those before it wrote. */
static void say_next(struct buffer *all, bool is_pure) {
    uint8_t n_watched[sizeof(uint64_t)] = {!is_pure}, none[sizeof(uint64_t)] = {0};
    const struct slice args[] = {slice_of("+OK\r\n"), slice_make(n_watched, sizeof n_watched),
                                 slice_of("key"), slice_make(none, sizeof none)};
    const struct command command = {.kind = COMMAND_SCRIPT, .project = slice_of("p")};
    struct buffer effects = {0};
    command_encode(&effects, &command, args, is_pure ? 2 : 4);
    buffer_put_u8(all, !is_pure); /* whether it grows */
    buffer_put_bytes(all, buffer_slice(&effects));
    buffer_free(&effects);
}

static void begin_to_say(uint32_t n) {
    buffer_put_u8(&w.says, SCRIPT_DONE);
    buffer_put_u32(&w.says, n);
}

static void say_done(uint32_t n) {
    begin_to_say(n);
    for (uint32_t i = 0; i < n; i++) {
        say_next(&w.says, false);
    }
}

static void run(unsigned times) {
    for (unsigned i = 0; i < times; i++) {
        scripts_run(w.scripts);
    }
}

static uint64_t now_ms(void *data) {
    (void)data;
    return w.now_ms;
}

static int setup(void **state) {
    (void)state;
    memset(&w, 0, sizeof w);
    w.now_ms = 1000;
    w.free = 1;
    w.level = MACHINE_LEVEL_4;
    const struct scripts_options options = {
        .now_ms = now_ms, .data_bytes = 512 * MIB, .queue_bytes = QUEUED_SCRIPTS_BYTES};
    w.scripts = scripts_new(&options);
    return 0;
}

static int teardown(void **state) {
    (void)state;
    w.is_gone = true;
    scripts_free(w.scripts);
    buffer_free(&w.batch);
    buffer_free(&w.tenant);
    return 0;
}

TEST_WITH(a_fence_ends_no_batch_with_scripts_of_others, setup, teardown) {
    call_from(1);
    call_from(2);
    run(2);
    assert_int_equal(w.begun, 1);
    say_done(2);
    run(2);
    assert_int_equal(w.n_proposed, 1);
    w.fenced = 2; /* the first of the batch */
    run(2);
    w.lost = (struct gateway_request_id){.node = 1, .sequence = 7};
    w.applied = ENTRY;
    run(3);
    assert_int_equal(w.begun, 2); /* the other's runs again */
}

TEST_WITH(a_batch_that_nobody_waits_for_ends, setup, teardown) {
    call_from(1);
    run(2);
    say_done(1);
    run(2);
    assert_int_equal(w.n_proposed, 1);
    w.fenced = 1;
    run(1);
    call_from(2); /* though the entry may never come */
    run(3);
    assert_int_equal(w.begun, 2);
}

TEST_WITH(scripts_wait_for_a_sandbox_that_is_replaced, setup, teardown) {
    call_from(1);
    run(1);
    w.free = 0;
    run(2);
    assert_int_equal(w.begun, 0);
    w.free = 1;
    run(1);
    assert_int_equal(w.begun, 1);
}

TEST_WITH(only_a_script_that_has_begun_is_killed, setup, teardown) {
    call_from(1);
    run(2);
    assert_int_equal(w.begun, 1);
    w.answer = "-NOTBUSY No scripts in execution right now.\r\n"; /* its process is being started */
    call_with(2, SCRIPT_CALL_KILL);
    run(1);
    assert_null(w.answer);
    w.is_ready = true;
    run(1);
    w.answer = "+OK\r\n";
    call_with(2, SCRIPT_CALL_KILL);
    run(1);
    assert_null(w.answer);
    assert_int_equal(w.told, 1);
}

TEST_WITH(time_counts_from_when_a_sandbox_is_ready, setup, teardown) {
    call_from(1);
    run(2);
    w.now_ms += LIMIT_SCRIPT_START_MS - 1;
    run(1);
    w.is_ready = true;
    run(1);
    w.now_ms += LIMIT_SCRIPT_WALL_MS;
    run(1);
    assert_int_equal(w.told, 0);
    w.now_ms++;
    run(1);
    assert_int_equal(w.told, 1);
    w.now_ms += LIMIT_SCRIPT_WALL_MS + 1; /* it does not listen */
    run(1);
    assert_int_equal(w.killed, 1);
}

TEST_WITH(a_sandbox_that_does_not_start_is_ended, setup, teardown) {
    call_from(1);
    run(2);
    w.now_ms += LIMIT_SCRIPT_START_MS + 1;
    run(1);
    assert_int_equal(w.killed, 1);
}

TEST_WITH(what_is_not_in_the_log_is_not_told, setup, teardown) {
    w.has_text = true;
    call_from(1);
    call_from(2);
    run(2);
    begin_to_say(2);
    say_next(&w.says, false);
    say_next(&w.says, true); /* may have read what the first one wrote */
    run(2);                  /* nobody is answered yet */
    assert_int_equal(w.n_proposed, 1);
    w.applied = ENTRY;
    run(2);
    call_from(1);
    run(2);
    begin_to_say(1);
    say_next(&w.says, true);
    w.answer = "+OK\r\n";
    run(2);
    assert_null(w.answer);
}

TEST_WITH(nothing_is_written_when_space_ran_out_meanwhile, setup, teardown) {
    call_from(1);
    run(2);
    w.is_full = true;
    say_done(1);
    w.answer = "full";
    run(2);
    assert_null(w.answer);
    assert_int_equal(w.n_proposed, 0);
}

TEST_WITH(a_resent_script_does_not_inherit_the_conflict_of_its_first_attempt, setup, teardown) {
    call_from(1);
    run(2);
    w.lost = (struct gateway_request_id){.node = 1, .sequence = 7};
    say_done(1);
    run(2);
    assert_int_equal(w.n_proposed, 1);
    w.applied = ENTRY;
    run(3);
    assert_int_equal(w.begun, 1);
}

TEST_WITH(scripts_go_on_after_raft_has_refused_an_entry, setup, teardown) {
    w.refuses_entries = true;
    call_from(1);
    run(2);
    say_done(1);
    run(2);
    w.fenced = 1;
    call_from(2);
    run(3);
    w.refuses_entries = false;
    say_done(1);
    run(2);
    assert_int_equal(w.n_proposed, 1);
}

/* ---- overlapping batches ---- */

static int setup_overlap(void **state) {
    setup(state);
    w.level = MACHINE_LEVEL_5;
    w.project_id = 1;
    w.has_text = true;
    w.free = LIMIT_SCRIPTS_RUNNING;
    w.is_ready = true;
    return 0;
}

/* The second script differs from the first in its flags. */
static void call_behind_a_proposed_script(void) {
    call_from(1);
    run(2);
    say_done(1);
    run(2);
    assert_int_equal(w.n_proposed, 1);
    call_with(2, SCRIPT_CALL_HAS_SOURCE | SCRIPT_CALL_RESP3);
    run(2);
}

static void request_a_row(void) {
    buffer_put_u8(&w.says, SCRIPT_REQUEST_ROWS);
    row_name_encode(&w.says, (struct row_name){ROW_OF_KEY, slice_of("key")});
    run(2);
    assert_non_null(w.waiting_read);
}

TEST_WITH(a_batch_runs_while_the_previous_one_commits, setup_overlap, teardown) {
    call_behind_a_proposed_script();
    assert_int_equal(w.begun, 2);
    say_done(1);
    run(3);
    assert_int_equal(w.n_proposed, 1);
    w.applied = ENTRY;
    run(1);
    assert_int_equal(w.n_proposed, 2);
}

TEST_WITH(a_batch_does_not_overtake_a_script_that_had_a_conflict, setup_overlap, teardown) {
    enum { CALL_SIZE = 1 + SCRIPT_SHA_SIZE + 4 + sizeof "return 1" - 1 + 4 + 4 };
    call_behind_a_proposed_script();
    size_t size_with_one = w.batch.size;
    say_done(1);
    run(2);
    w.lost = (struct gateway_request_id){.node = 1, .sequence = 7};
    w.applied = ENTRY;
    run(3);
    assert_int_equal(w.n_proposed, 1);
    assert_int_equal(w.begun, 3);
    assert_true(w.batch.size > size_with_one);
    assert_int_equal(w.batch.data[w.batch.size - CALL_SIZE],
                     SCRIPT_CALL_HAS_SOURCE | SCRIPT_CALL_RESP3);
}

TEST_WITH(waiting_for_the_previous_batch_does_not_count_as_run_time, setup_overlap, teardown) {
    call_behind_a_proposed_script();
    request_a_row();
    w.now_ms += LIMIT_SCRIPT_WALL_MS + 1;
    run(1);
    w.applied = ENTRY;
    answer_rows(w.waiting_read);
    run(2);
    assert_int_equal(w.n_replies, 1);
    assert_int_equal(w.told + w.killed, 0);
}

TEST_WITH(a_script_that_keeps_fetching_rows_gets_more_time_up_to_a_limit, setup_overlap, teardown) {
    w.level = MACHINE_LEVEL_6;
    call_from(1);
    run(3);
    for (unsigned i = 0; i < 7; i++) {
        assert_int_equal(w.told, 0);
        w.now_ms += LIMIT_SCRIPT_WALL_MS;
        buffer_put_u8(&w.says, SCRIPT_REQUEST_ROWS);
        row_name_encode(&w.says, (struct row_name){ROW_OF_KEY, slice_of("key")});
        run(2);
    }
    assert_int_equal(w.told, 1);
}

TEST_WITH(a_sandbox_gets_no_rows_of_a_project_that_was_created_again, setup_overlap, teardown) {
    call_behind_a_proposed_script();
    request_a_row();
    w.applied = ENTRY;
    w.project_id++;
    answer_rows(w.waiting_read);
    run(3);
    assert_int_equal(w.n_replies, 0);
    assert_int_equal(w.killed, 1);
    assert_int_equal(w.begun, 3);
}

TEST_WITH(a_batch_of_a_project_that_was_created_again_gets_a_new_sandbox, setup_overlap, teardown) {
    call_from(1);
    run(2);
    say_done(1);
    run(2);
    w.project_id++;
    call_from(2);
    run(2);
    assert_int_equal(w.begun, 2);
    assert_int_equal(bytes_get_u64(w.tenant.data), w.project_id);
}

TEST_WITH(a_script_behind_a_stalled_commit_times_out_unharmed, setup_overlap, teardown) {
    struct result timeout = {0};
    call_behind_a_proposed_script();
    request_a_row();
    w.now_ms += 5000;
    result_set_error(&timeout, ERROR_STALE, "the replica did not catch up");
    w.waiting_read->done(w.waiting_read, &timeout);
    w.answer = "the script timed out behind earlier scripts of this project; this attempt had no "
               "effect; try again";
    run(2);
    assert_null(w.answer);
    assert_int_equal(w.told, 0);
}

TEST_WITH(a_batch_waits_for_a_source_that_is_being_stored, setup_overlap, teardown) {
    w.has_text = false;
    call_behind_a_proposed_script();
    assert_int_equal(w.begun, 1);
}

TEST_WITH(overlapping_batches_leave_sandboxes_to_other_projects, setup_overlap, teardown) {
    w.free = LIMIT_SCRIPTS_RUNNING / 2;
    call_behind_a_proposed_script();
    assert_int_equal(w.begun, 1);
}

TEST_WITH(a_sandbox_gets_no_scan_of_a_project_that_was_created_again, setup_overlap, teardown) {
    const struct command scan = {.kind = COMMAND_DBSIZE, .project = slice_of("p")};
    call_from(1);
    run(2);
    for (unsigned deletions = 0; deletions < 2; deletions++) {
        w.project_id += deletions;
        buffer_put_u8(&w.says, SCRIPT_REQUEST_SCAN);
        command_encode(&w.says, &scan, NULL, 0);
        run(2);
        assert_int_equal(w.n_replies, 1);
        assert_int_equal(w.killed, deletions);
    }
}

TEST_WITH(a_script_whose_token_is_gone_reaches_no_sandbox, setup_overlap, teardown) {
    w.is_decided = true;
    call_from(1);
    run(3);
    assert_int_equal(w.n_proposed, 1);
    assert_int_equal(w.begun, 0);
}

static void count_refused(struct op *op, struct result *result) {
    assert_int_equal(result->code, ERROR_NOLEADER);
    *(unsigned *)op->data += 1;
}

TEST_WITH(what_came_last_is_answered_at_the_end, setup, teardown) {
    unsigned n_refused = 0;
    struct op op = {.done = count_refused, .data = &n_refused};
    call_from(1);
    op.command = w.calls[--w.n_calls].command;
    scripts_submit(w.scripts, &op);
    scripts_free(w.scripts);
    assert_int_equal(n_refused, 1);
    buffer_free(&op.command);
    setup(state);
}
