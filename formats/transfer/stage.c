#include "formats/transfer/stage.h"

#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "os/clock.h"

static void add_own(struct stage *stage, const char *action) {
    const struct slice argv[] = {slice_of("STAGE"), slice_of(action), slice_of(stage->id)};
    stage->inner->add(stage->inner, 3, argv);
    stage->n_own++;
}

static void begin_transaction(struct stage *stage, unsigned database) {
    stage->inner->database = database;
    if (!stage->has_begun) {
        add_own(stage, "BEGIN");
        if (stage->overdraws) {
            add_own(stage, "OVERDRAW");
        }
        stage->has_begun = true;
    }
}

static void add_command(struct runner *base, size_t argc, const struct slice *argv) {
    struct stage *stage = (struct stage *)base;
    if (stage->n_own == 0) {
        begin_transaction(stage, base->database);
        add_own(stage, "USE");
    }
    stage->inner->add(stage->inner, argc, argv);
}

static int exec_transaction(struct runner *base) {
    struct stage *stage = (struct stage *)base;
    int code = stage->inner->exec(stage->inner);
    base->has_failed = stage->inner->has_failed;
    stage->refusal.type = RUNNER_OTHER;
    for (size_t i = 0; i < stage->n_own && code == 0 && stage->refusal.type != RUNNER_ERROR; i++) {
        stage->refusal = stage->inner->next(stage->inner);
    }
    /* A caller that skips an oversized first value must begin again. */
    stage->has_begun &= code == 0 || stage->n_own == 1;
    stage->n_own = 0;
    return code;
}

static struct runner_result next_result(struct runner *base) {
    struct stage *stage = (struct stage *)base;
    return stage->refusal.type == RUNNER_ERROR ? stage->refusal : stage->inner->next(stage->inner);
}

void stage_init(struct stage *stage, struct runner *inner) {
    uint64_t id;
    if (getentropy(&id, sizeof id) != 0) {
        id = clock_monotonic_ns();
    }
    *stage =
        (struct stage){.base = {.add = add_command, .exec = exec_transaction, .next = next_result},
                       .inner = inner};
    snprintf(stage->id, sizeof stage->id, "%" PRIu64, id >> 1 | 1);
}

int stage_commit(struct stage *stage, bool has_one_database, struct slice *refusal) {
    const struct slice argv[] = {slice_of("STAGE"), slice_of("COMMIT"), slice_of(stage->id),
                                 slice_of("DB")};
    begin_transaction(stage, 0);
    stage->inner->add(stage->inner, has_one_database ? 4 : 3, argv);
    stage->n_own++;
    int code = exec_transaction(&stage->base);
    *refusal = stage->refusal.type == RUNNER_ERROR ? stage->refusal.text : slice_of("");
    stage->has_begun &= code != 0;
    return code;
}

void stage_abort(struct stage *stage) {
    if (stage->has_begun && !stage->inner->has_failed) {
        add_own(stage, "ABORT");
        (void)exec_transaction(&stage->base);
    }
    stage->has_begun = false;
}
