/* Crashes a log at random times. After a restart, it must reflect exactly a prefix of the
 * operations, and that prefix must include every acknowledged one. */
#include "base/assert.h"
#include "tests/sim/scenarios/log_process.h"

enum { STEPS_MAX = 8192, WINDOW = 8192, RESTARTS = 8 };

enum step_kind { STEP_APPEND, STEP_VOTE, STEP_RESET, STEP_TRUNCATE };

/* One change; an append of several entries is several steps. */
struct step {
    enum step_kind kind;
    unsigned group;
    uint64_t index;
    uint64_t term;
    uint64_t serial; /* determines the entry's payload */
    size_t size;
};

struct model_group {
    struct log_group_state state;
    struct step entries[WINDOW]; /* by index */
};

/* The operations that were submitted, in order. */
static struct step steps[STEPS_MAX];
static unsigned n_steps;
static unsigned n_acknowledged;
static struct model_group base[GROUPS]; /* before the first of the steps */
static uint64_t last_serial;
static bool uniform; /* Each entry fills a sector, so stale records align with new ones. */
static bool had_log;

static void model_apply(const struct step *step) {
    struct model_group *group = &base[step->group];
    struct log_group_state *state = &group->state;
    switch (step->kind) {
    case STEP_APPEND:
        state->last = step->index;
        group->entries[step->index % WINDOW] = *step;
        break;
    case STEP_VOTE:
        state->term = step->term;
        state->voted_for = step->index;
        break;
    case STEP_RESET:
        state->last = step->index;
        state->first = step->index + 1;
        state->base_term = step->term;
        break;
    case STEP_TRUNCATE:
        state->first = step->index + 1;
        state->base_term = step->term;
        break;
    }
}

static bool has_states(void) {
    for (unsigned g = 0; g < GROUPS; g++) {
        struct log_group_state a = log_state(opened, g);
        const struct log_group_state *b = &base[g].state;
        if (a.first != b->first || a.last != b->last || a.term != b->term ||
            a.voted_for != b->voted_for || a.base_term != b->base_term) {
            return false;
        }
    }
    return true;
}

static bool has_entries(void) {
    for (unsigned g = 0; g < GROUPS; g++) {
        for (uint64_t i = base[g].state.first; i <= base[g].state.last; i++) {
            const struct step *step = &base[g].entries[i % WINDOW];
            struct log_entry entry;
            EXPECT(read_entry(g, i, &entry) == ERROR_NONE);
            struct payload *expected = payload_for(step->serial, step->size);
            bool same = entry.term == step->term &&
                        slice_equal(payload_slice(entry.payload), payload_slice(expected));
            payload_unref(expected);
            payload_unref(entry.payload);
            if (!same) {
                return false;
            }
        }
    }
    return true;
}

/* Advances the model until it matches the recovered log, and fails if it never does. */
static void expect_log_matches_model(void) {
    unsigned k = 0;
    for (; k < n_acknowledged; k++) {
        model_apply(&steps[k]);
    }
    while (!has_states() || !has_entries()) {
        if (k == n_steps) {
            sim_fail("RECOVERED what no order of events explains");
        }
        model_apply(&steps[k++]);
    }
    n_steps = 0;
    n_acknowledged = 0;
}

/* ---- work ---- */

struct ack {
    struct log_request request;
    unsigned n_steps; /* steps that are durable when the request completes */
};

static void acknowledge(struct log_request *request) {
    struct ack *ack = request->data;
    n_acknowledged = ack->n_steps;
    mem_free(ack);
}

static struct log_request *ack_steps(void) {
    struct ack *ack = mem_zalloc(1, sizeof *ack);
    ack->n_steps = n_steps;
    ack->request = (struct log_request){.done = acknowledge, .data = ack};
    return &ack->request;
}

static void add_step(struct step step) {
    ASSERT(n_steps < STEPS_MAX);
    steps[n_steps++] = step;
}

static size_t random_size(void) {
    uint64_t die = kernel_random(400);
    if (uniform) {
        return 472;
    }
    return 8 + (size_t)kernel_random(die == 0 ? 1200 * KIB : die < 80 ? 60 * KIB : 300);
}

static void append_some(unsigned group) {
    struct log_group_state state = log_state(opened, group);
    uint64_t first = state.last + 1;
    if (kernel_random(10) == 0 && state.last >= state.first) {
        first = state.first + kernel_random(state.last - state.first + 1);
    }
    struct log_entry entries[5];
    unsigned n = 1 + (unsigned)kernel_random(5);
    for (unsigned i = 0; i < n; i++) {
        struct step step = {.kind = STEP_APPEND,
                            .group = group,
                            .index = first + i,
                            .term = 1 + kernel_random(9),
                            .serial = ++last_serial,
                            .size = random_size()};
        add_step(step);
        entries[i] = (struct log_entry){.term = step.term,
                                        .kind = LOG_ENTRY_COMMAND,
                                        .payload = payload_for(step.serial, step.size)};
    }
    log_append(opened, group, first, entries, n, ack_steps());
    for (unsigned i = 0; i < n; i++) {
        payload_unref(entries[i].payload);
    }
}

static void random_operation(void) {
    unsigned g = (unsigned)kernel_random(GROUPS);
    struct log_group_state state = log_state(opened, g);
    uint64_t die = kernel_random(100);
    if (g == 2 && die < 90) {
        return; /* a quiet group would pin the log */
    }
    if (die < 80 || g == 2) {
        append_some(g);
    } else if (die < 88) {
        uint64_t term = state.term + kernel_random(3);
        uint64_t vote = kernel_random(4);
        add_step((struct step){.kind = STEP_VOTE, .group = g, .index = vote, .term = term});
        log_set_vote(opened, g, term, vote, ack_steps());
    } else if (die < 99 && state.last >= state.first) {
        uint64_t to = state.last - kernel_random(state.last - state.first + 1) / 4;
        uint64_t term;
        enum log_entry_kind kind;
        EXPECT(log_lookup(opened, g, to, &term, &kind));
        add_step((struct step){.kind = STEP_TRUNCATE, .group = g, .index = to, .term = term});
        log_truncate_prefix(opened, g, to);
    } else {
        uint64_t to = state.last + 1 + kernel_random(100);
        add_step((struct step){.kind = STEP_RESET, .group = g, .index = to, .term = 5});
        log_reset(opened, g, to, 5, ack_steps());
    }
}

static void run_until_crash(void *data) {
    struct error error;
    (void)data;
    if (open_log(had_log, &error) != ERROR_NONE) {
        if (error.code == ERROR_IO && standalone_disk()->faults.sync_error > 0) {
            die();
        }
        sim_fail("RECOVERY %s", error.message);
    }
    had_log = true;
    expect_log_matches_model();
    while (n_steps + 50 < STEPS_MAX) {
        for (uint64_t n = 1 + kernel_random(8); n > 0; n--) {
            random_operation();
        }
        log_submit_pending(opened);
        (void)uv_run(&loop, UV_RUN_NOWAIT);
        thread_sleep(kernel_random(20) == 0 ? 150 * SIM_MS : SIM_MS);
    }
    die();
}

/* ---- the newest segment ---- */

static void fill_segments(void *data) {
    (void)data;
    open_intact_log();
    for (unsigned i = 0; i < 30; i++) {
        append_batch(0, 1, 60 * KIB);
    }
    die();
}

static void expect_loss(void *data) {
    struct error error;
    (void)data;
    EXPECT(open_log(true, &error) == ERROR_CORRUPT);
    die();
}

static void lose_newest_segment(void) {
    const struct disk_names *names = &standalone_disk()->names;
    const char *newest = "";
    for (size_t i = 0; i < names->n; i++) {
        const char *path = names->items[i].path;
        newest = strstr(path, ".seg") != NULL && strcmp(path, newest) > 0 ? path : newest;
    }
    char path[DISK_PATH_SIZE];
    snprintf(path, sizeof path, "%s", newest);
    EXPECT(disk_unlink(standalone_disk(), path) == 0);
}

SCENARIO_SEEDS(a_log_keeps_every_promise, 30) {
    struct disk *disk = standalone_disk();
    uniform = kernel_random(3) == 0;
    for (unsigned g = 0; g < GROUPS; g++) {
        base[g].state.first = 1;
    }
    for (unsigned life = 0; life < RESTARTS; life++) {
        /* Sometimes the process dies of a failed sync, without a power loss. */
        disk->faults.sync_error = kernel_random(4) == 0 ? 0.03 : 0;
        uint64_t soon = kernel_random(2) == 0 ? 30 : 600;
        enum death death = kernel_random(3) == 0 ? DIES_OF_PROCESS_CRASH : DIES_OF_POWER_LOSS;
        (void)process_run(run_until_crash, NULL, 1 + kernel_random(soon), death);
    }
    disk->faults.sync_error = 0;
    run_to_death(fill_segments, NULL);
    lose_newest_segment();
    run_to_death(expect_loss, NULL);
}
