/* A request that is refused at any point leaves no trace. Two machines get the same random entries,
 * but the twin never sees the refused requests. Their rows, totals, events and results must agree.
 */
#include "base/prng.h"
#include "node/machine/codec/project_name.h"
#include "node/machine/persist/instance.h"
#include "tests/unit/node/machine/machine_fixture.h"
#include "tests/unit/node/sessions/session_fixture.h"

/* In a command, # is 0 or 1, % is a number below 1,000, and $ is a value of a random size. */
static const char *const commands[] = {"SET s# $",
                                       "SET s# $ PX 1%",
                                       "SET e% $ PX 1#",
                                       "GET s#",
                                       "GETDEL s#",
                                       "APPEND s# $",
                                       "SETRANGE s# % $",
                                       "SETBIT s# %# #",
                                       "BITFIELD s# SET u13 % % INCRBY i7 %# %",
                                       "BITOP XOR s# s0 s1",
                                       "INCRBY n# %",
                                       "MSET s0 $ s1 $",
                                       "MGET s0 s1 h0 z1",
                                       "PFADD p# % % %",
                                       "PFMERGE p0 p1",
                                       "HSET h# % $ % $",
                                       "HDEL h# % %",
                                       "RPUSH l# $ $",
                                       "LPOP l# 3",
                                       "LMOVE l# l# LEFT RIGHT",
                                       "SADD t# $ %",
                                       "SUNIONSTORE t# t0 t1",
                                       "SPOP t#",
                                       "ZADD z# % $ % %",
                                       "ZUNIONSTORE z# 2 z0 z1",
                                       "ZPOPMIN z# 2",
                                       "XADD x# MAXLEN 20 * f $",
                                       "XGROUP CREATE x# g 0 MKSTREAM",
                                       "XREADGROUP GROUP g c COUNT 2 STREAMS x# >",
                                       "QADD q# $",
                                       "QTAKE q#",
                                       "PEXPIRE s# 1%",
                                       "PEXPIRE h# 1%",
                                       "PERSIST s#",
                                       "DEL l# t# q#",
                                       "RENAME z# z#",
                                       "COPY h0 h1 REPLACE",
                                       "COPY l# l# DB 1 REPLACE",
                                       "MOVE s# 2",
                                       "LPUSH s# wrong-type",
                                       "RANDOMKEY"};
/* These would keep the data small if they were frequent. */
static const char *const rare_commands[] = {"FLUSHDB", "FLUSHALL", "STAGE BEGIN 1", "STAGE USE 1",
                                            "STAGE COMMIT 1"};

enum { SUBJECT, TWIN, MACHINES };
static struct fixture machines[MACHINES];
static struct prng prng;
static uint64_t time_ms;
static unsigned n_refusals[UINT8_MAX + 1];

/* ---- random requests ---- */

static void put_command(struct buffer *text, const char *command) {
    for (; *command != '\0'; command++) {
        if (*command == '#') {
            buffer_put_decimal(text, prng_below(&prng, 2));
        } else if (*command == '%') {
            buffer_put_decimal(text, 1 + prng_below(&prng, 999));
        } else if (*command == '$') {
            for (uint64_t n = UINT64_C(1) << prng_below(&prng, 14); n > 0; n--) {
                buffer_put_u8(text, (uint8_t)('a' + prng_below(&prng, 26)));
            }
        } else {
            buffer_put_u8(text, (uint8_t)*command);
        }
    }
    buffer_put_u8(text, '\n');
}

#define PICK(list) (list)[prng_below(&prng, sizeof(list) / sizeof(list)[0])]

/* Appends the writes that a gateway submits for this command, each with its size. */
static void encode(struct buffer *writes, const char *command) {
    struct buffer text = {0};
    put_command(&text, command);
    buffer_put_u8(&text, 0);
    for (feed((const char *)text.data); t.n_ops > 0; resume()) {
        if (t.ops[0]->is_write) {
            buffer_put_bytes(writes, buffer_slice(&t.ops[0]->command));
        }
        complete_error(0, ERROR_BUSY, "captured");
        t.n_ops = 0;
    }
    const char *reply = sent();
    if (reply[0] == '-' && strstr(reply, "captured") == NULL) {
        fail_msg("%s: %s", command, reply);
    }
    buffer_free(&text);
}

/* An entry's second write to a row edits it in place, and leaves its hash for the entry's end. */
static void encode_twice(struct buffer *writes, const char *const *chosen, uint64_t n) {
    for (uint64_t i = 0; i < 2 * n; i++) {
        encode(writes, chosen[i / 2]);
    }
}

static void encode_for_neighbor(struct buffer *writes, const char *const *chosen, uint64_t n) {
    encode(writes, "PROJECT USE neighbor");
    encode_twice(writes, chosen, n);
    encode(writes, "PROJECT USE default");
}

static void encode_staging(struct buffer *writes, const char *const *chosen, uint64_t n) {
    encode(writes, "STAGE BEGIN 1");
    encode(writes, "MULTI");
    encode(writes, "STAGE USE 1");
    encode_twice(writes, chosen, n);
    encode(writes, "EXEC");
}

/* `earlier` gets similar commands, so that the request finds rows that its own entry has written:
 * in its project, in another project, and in a replacement. */
static void encode_request(struct buffer *request, struct buffer *earlier) {
    static const char *const others[] = {"ATOMIC SET s0 $ SUM n# % DEL h# GET s1",
                                         "DEL s# l# h# z# t# x# p# n# q#",
                                         "MSET s0 $ s1 $ n0 % n1 % e% $"};
    if (prng_below(&prng, 10) == 0) {
        encode(request, PICK(others));
        return;
    }
    const char *chosen[8];
    uint64_t n = 1 + prng_below(&prng, 8);
    for (uint64_t i = 0; i < n; i++) {
        chosen[i] = PICK(commands);
        encode(earlier, chosen[i]);
    }
    encode_for_neighbor(earlier, chosen, n);
    bool replaces = prng_below(&prng, 6) == 0;
    if (replaces) {
        encode_staging(earlier, chosen, n);
    }
    encode(request, "MULTI");
    if (replaces) {
        encode(request, "STAGE COMMIT 1");
    }
    for (uint64_t i = 0; i < n; i++) {
        encode(request, chosen[prng_below(&prng, n)]);
        if (prng_below(&prng, 12) == 0) {
            encode(request, PICK(rare_commands));
        }
    }
    encode(request, "SET s# $");
    encode(request, "EXEC");
}

/* ---- refusals ---- */

/* At the request's nth lookup or write, its budget is cut to this much work, or to no memory. */
static struct injection {
    uint64_t step;
    uint64_t work;
    bool takes_memory;
    uint64_t share_bytes; /* Unless this is 0, the request is postponed if it is larger. */
} injection;

static void on_step(void *data) {
    struct keyspace *keyspace = data;
    if (keyspace->savepoint == NULL || injection.step == 0 || --injection.step > 0) {
        return;
    }
    if (injection.takes_memory) {
        keyspace->budget.total.max_bytes = keyspace->budget.total.used_bytes | 1;
    } else {
        keyspace->budget.total.work = injection.work;
    }
}

/* ---- the two machines ---- */

static struct outcome {
    struct machine_events events;
    struct buffer results;
    int64_t refusal;
} outcomes[MACHINES];

enum { EARLIER, REQUEST, LATER, PARTS };
static struct injection planned;

/* This replaces the product's function at link time. */
uint64_t threshold_value(const char *name, uint64_t standard) {
    return planned.share_bytes != 0 && strcmp(name, "SHARE_BYTES_MAX") == 0 ? planned.share_bytes
                                                                            : standard;
}

static void on_result(void *data, uint64_t index, struct gateway_request_id id,
                      struct result *result) {
    struct outcome *outcome = data;
    (void)index;
    /* A fence precedes each part. */
    injection = id.boot == PARTS + REQUEST && outcome == &outcomes[SUBJECT] ? planned
                                                                            : (struct injection){0};
    if (id.boot == REQUEST && (result_is_limit(result) || result_is_postponed(result)) &&
        result->integer != REFUSAL_STAGE_QUOTA) {
        outcome->refusal = result->integer;
    } else {
        result_encode(&outcome->results, result);
    }
}

static void apply(unsigned which, const struct slice parts[PARTS]) {
    struct fixture *f = &machines[which];
    struct machine_work work = {.meter = {.yield = on_step, .data = &f->machine->keyspace}};
    struct buffer fence = {0};
    command_encode(&fence, &(struct command){.kind = COMMAND_FENCE}, NULL, 0);
    batch_begin(&f->batch, time_ms, FIXTURE_QUOTA);
    command_batch_set_budget(f->batch.data, COMMAND_BUDGET_UNIT);
    uint32_t gateway = planned.share_bytes != 0;
    if (gateway != 0) {
        const struct command grant = {.kind = COMMAND_GRANT_CREDIT, .project = slice_of("default")};
        struct buffer encoded = {0};
        command_encode_numbers(&encoded, &grant, &(uint64_t){MIB}, 1);
        command_batch_add(&f->batch, (struct gateway_request_id){.node = gateway},
                          buffer_slice(&encoded));
        command_batch_set_share(f->batch.data, which == SUBJECT);
        buffer_free(&encoded);
    }
    for (unsigned part = 0; part < PARTS; part++) {
        command_batch_add(&f->batch, (struct gateway_request_id){.boot = PARTS + part},
                          buffer_slice(&fence));
        for (struct reader writes = reader_make(parts[part]); writes.rest.size > 0;) {
            command_batch_add(
                &f->batch,
                (struct gateway_request_id){.node = part == REQUEST ? gateway : 0, .boot = part},
                reader_bytes(&writes));
        }
    }
    const struct machine_entry entry = {machine_applied_index(f->machine) + 1, 7, MACHINE_COMMANDS,
                                        buffer_slice(&f->batch)};
    outcomes[which] = (struct outcome){.events.limit_bytes = 16 * MIB};
    machine_record_events(f->machine, &outcomes[which].events);
    machine_count_work(f->machine, &work);
    if (machine_apply(f->machine, &entry, 1, on_result, &outcomes[which], &f->error) !=
        ERROR_NONE) {
        fail_msg("apply: %s", f->error.message);
    }
    machine_count_work(f->machine, NULL);
    machine_record_events(f->machine, NULL);
    mem_free(work.extra);
    buffer_free(&fence);
}

/* The digest covers neither versions nor the bytes of a value that was changed in place. */
static void describe(struct fixture *f, bool has_rows, struct buffer *out) {
    const struct machine_state state = machine_state(f->machine);
    const struct projects *projects = &f->machine->catalog.projects;
    const uint64_t totals[] = {state.digest,         state.keys,
                               state.used_bytes,     state.page_bytes,
                               state.expiring.count, state.expiring.expiry_sum_s,
                               state.expired_keys,   projects->last_id};
    buffer_append(out, totals, sizeof totals);
    for (size_t i = 0; i < projects->count; i++) {
        const struct project *project = projects->by_id[i];
        const uint64_t own[] = {project->rows_id, project->epoch, project->used_bytes,
                                project->digest};
        buffer_append(out, own, sizeof own);
        for (const char *name = "s0s1p0p1n0h0l0t0z0x0q0"; *name != '\0' && has_rows; name += 2) {
            struct key key = {.name = slice_make(name, 2)};
            assert_int_equal(row_find_any(&f->machine->keyspace, project, &key, out, &f->error),
                             ERROR_NONE);
            buffer_put_u64(out, key.version);
            buffer_put_u64(out, key.expires_at_ms);
        }
    }
}

/* Returns true if the request was refused. */
static bool apply_to_both(struct slice earlier, struct slice request, struct slice later) {
    bool has_rows =
        earlier.size > 0 || prng_below(&prng, 8) == 0; /* Reading them fills the cache. */
    time_ms++;
    apply(SUBJECT, (struct slice[]){earlier, request, later});
    int64_t refusal = outcomes[SUBJECT].refusal;
    apply(TWIN, (struct slice[]){earlier, refusal != 0 ? (struct slice){0} : request, later});
    assert_true(slice_equal(buffer_slice(&outcomes[SUBJECT].results),
                            buffer_slice(&outcomes[TWIN].results)));
    assert_true(slice_equal(buffer_slice(&outcomes[SUBJECT].events.bytes),
                            buffer_slice(&outcomes[TWIN].events.bytes)));
    for (unsigned i = 0; i < MACHINES; i++) {
        describe(&machines[i], has_rows, &outcomes[i].results);
        machine_events_free(&outcomes[i].events);
    }
    assert_true(slice_equal(buffer_slice(&outcomes[SUBJECT].results),
                            buffer_slice(&outcomes[TWIN].results)));
    buffer_free(&outcomes[SUBJECT].results);
    buffer_free(&outcomes[TWIN].results);
    n_refusals[refusal]++;
    return refusal != 0;
}

/* ---- rounds ---- */

static void fill(void) {
    struct buffer writes = {0};
    for (unsigned i = 0; i < 30; i++) {
        encode(&writes, i < 3 ? "SET e% $ PX 2" : PICK(commands));
    }
    if (prng_below(&prng, 8) == 0) {
        const char *const lines[] = {"STAGE BEGIN 1",   "MULTI",    "STAGE USE 1",
                                     "HSET h0 a $ b $", "SET s0 $", "EXEC"};
        for (unsigned i = 0; i < sizeof lines / sizeof lines[0]; i++) {
            encode(&writes, lines[i]);
        }
        struct buffer dense = {0};
        buffer_put_text(&dense, "PFADD p#");
        for (unsigned i = 0; i < 2500; i++) {
            buffer_put_text(&dense, " %%");
        }
        buffer_put_u8(&dense, 0);
        encode(&writes, (const char *)dense.data);
        buffer_free(&dense);
    }
    (void)apply_to_both(buffer_slice(&writes), (struct slice){0}, (struct slice){0});
    buffer_free(&writes);
}

/* The later write must find the expired keys that the refused request had purged. */
static void try_above_quota(struct slice request) {
    struct buffer earlier = {0}, later = {0};
    encode(&earlier, "PROJECT SET-QUOTA default 1");
    encode(&later, "SET e% $");
    encode(&later, "PROJECT SET-QUOTA default 1000000000");
    planned = (struct injection){0};
    time_ms += 2;
    (void)apply_to_both(buffer_slice(&earlier), request, buffer_slice(&later));
    buffer_free(&earlier);
    buffer_free(&later);
}

/* Moves the refusal forward until the request succeeds. The trees also charge between two steps. */
static void sweep(struct slice earlier, struct slice request) {
    enum { BY_WORK_STEP, BY_MEMORY_STEP, BY_UNIT, WAYS };
    uint64_t way = prng_below(&prng, WAYS);
    planned = (struct injection){.step = 1, .takes_memory = way == BY_MEMORY_STEP};
    while (
        apply_to_both(prng_below(&prng, way == BY_UNIT ? 64 : 6) == 0 ? earlier : (struct slice){0},
                      request, (struct slice){0})) {
        planned.step += way != BY_UNIT ? 1 + planned.step / 256 : 0;
        planned.work += way == BY_UNIT ? 1 + planned.work / 128 : 0;
    }
}

/* Raises the share until the request is no longer large. */
static void sweep_share(struct slice request) {
    planned = (struct injection){.share_bytes = 1};
    while (apply_to_both((struct slice){0}, request, (struct slice){0}) &&
           outcomes[SUBJECT].refusal == REFUSAL_LARGE) {
        planned.share_bytes += 64 + prng_below(&prng, planned.share_bytes);
    }
    assert_int_equal(outcomes[SUBJECT].refusal, 0);
}

/* Most single commands have no savepoint, so they must stop before their first write. */
static void sweep_single_commands(void) {
    static const char *const others[] = {
        "BLPOP l# 1",    "BZPOPMAX z# 1", "DEL s# h# z#",           "GETSET s# $",
        "SMOVE t# t# %", "LTRIM l# 1 -2", "ZRANGESTORE z# z# 0 -1", "XAUTOCLAIM x# g d 0 0",
        "RENAME s# s#",  "MOVE l# 1"};
    /* A refused command may still create an empty database. */
    struct buffer databases = {0};
    encode(&databases, "SET o 1");
    encode(&databases, "COPY o o DB 1");
    encode(&databases, "COPY o o DB 2");
    (void)apply_to_both(buffer_slice(&databases), (struct slice){0}, (struct slice){0});
    buffer_free(&databases);
    for (unsigned i = 0; i < 10; i++) {
        struct buffer request = {0};
        encode(&request, i < 2 ? PICK(others) : PICK(commands));
        sweep_share(buffer_slice(&request));
        buffer_free(&request);
    }
}

/* A sweep ends with the request's success, which would hide a clear that has outlived its rollback.
 * Compaction therefore runs after every refusal. */
static void sweep_clear(void) {
    const char *const lines[] = {"MULTI", "FLUSHALL", "SET s0 $", "SET s1 $", "EXEC"};
    struct fixture *f = &machines[SUBJECT];
    struct buffer request = {0};
    fill();
    for (unsigned i = 0; i < sizeof lines / sizeof lines[0]; i++) {
        encode(&request, lines[i]);
    }
    planned = (struct injection){.step = 1};
    for (; apply_to_both((struct slice){0}, buffer_slice(&request), (struct slice){0});
         planned.step++) {
        fixture_recount(f);
        fixture_merge_all(f);
    }
    assert_true(planned.step > 2);
    buffer_free(&request);
}

/* The subject's rows are unflushed, being flushed, cached or only in its files. */
static void run_round(void) {
    struct fixture *f = &machines[SUBJECT];
    struct buffer earlier = {0}, request = {0};
    uint64_t storage = prng_below(&prng, 6);
    fill();
    if (storage == 0) {
        machine_begin_flush(f->machine);
    } else if (storage == 1) {
        fixture_recount(f);
        fixture_merge_all(f);
    }
    encode_request(&request, &earlier);
    if (prng_below(&prng, 2) == 0) {
        try_above_quota(buffer_slice(&request));
    }
    sweep(buffer_slice(&earlier), buffer_slice(&request));
    sweep_share(buffer_slice(&request));
    sweep_single_commands();
    if (storage == 0) {
        assert_int_equal(machine_write_flush(f->machine, &f->error), ERROR_NONE);
        assert_int_equal(machine_end_flush(f->machine, true, &f->error), ERROR_NONE);
    }
    buffer_free(&earlier);
    buffer_free(&request);
}

static enum error_code fill_random(void *data, void *bytes, size_t size, struct error *error) {
    (void)data;
    (void)error;
    for (size_t i = 0; i < size; i++) {
        ((uint8_t *)bytes)[i] = (uint8_t)prng_next(&prng);
    }
    return ERROR_NONE;
}

TEST(a_refused_request_leaves_no_trace) {
    struct session_limits limits = session_fixture_limits(1);
    limits.n_shards = 1;
    prng_seed(&prng, tests_seed());
    session_fixture_begin(limits, (struct session_port){.random = fill_random});
    t.status.n_shards = 1;
    t.status.level = MACHINE_LEVEL_6; /* Such a gateway lets any write follow STAGE COMMIT. */
    time_ms = UINT64_C(1700000000000);
    for (unsigned i = 0; i < MACHINES; i++) {
        fixture_make(&machines[i]);
        batch_begin(&machines[i].batch, time_ms, FIXTURE_QUOTA);
        fixture_add_levels(&machines[i].batch);
        fixture_apply_only(&machines[i]);
    }
    struct buffer first = {0};
    encode(&first, "MULTI");
    encode(&first, "RPUSH l0 $ $ $ $");
    encode(&first, "COPY l0 l0 DB 3");
    encode(&first, "EXEC");
    sweep((struct slice){0}, buffer_slice(&first)); /* This request creates the project. */
    buffer_free(&first);
    for (unsigned round = 0; round < 200; round++) {
        run_round();
    }
    sweep_clear();
    assert_true(n_refusals[REFUSAL_WORK] > 1000 && n_refusals[REFUSAL_MEMORY] > 100 &&
                n_refusals[REFUSAL_QUOTA] > 10 && n_refusals[REFUSAL_LARGE] > 1000);
    for (unsigned i = 0; i < MACHINES; i++) {
        fixture_reopen(&machines[i]);
        fixture_recount(&machines[i]);
        fixture_destroy(&machines[i]);
    }
    assert_int_equal(session_fixture_end(NULL), 0);
}
