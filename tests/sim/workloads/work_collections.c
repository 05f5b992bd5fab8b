/* One client runs the commands of journal.h. Its writes are idempotent, so it knows every outcome.
 */
#include <stdio.h>

#include "chaos/check/collection_commands.h"
#include "tests/sim/faults/upgrades.h"
#include "tests/sim/workloads/journal.h"
#include "tests/sim/workloads/worker.h"

struct collector {
    struct worker worker;
    bool has_given_up; /* The session expired, so the state is unknown. */
};

static void collections_init(struct worker *worker, unsigned number) {
    (void)number;
    snprintf(worker->project, sizeof worker->project, JOURNAL_PROJECT);
}

static void collections_act(struct worker *worker) {
    if (worker->session[0] == '\0') {
        bool rests = ((struct collector *)worker)->has_given_up || !upgrades_have_collections();
        worker_send(worker, rests ? "DBSIZE" : "ONCE OPEN");
        return;
    }
    const struct collection_command *command = journal_draw();
    bool by_script = kernel_random(8) == 0;
    if (op_kind_is_read(command->kind)) {
        worker_send(worker, "%s%s", by_script ? "EVAL_RO call 0 " : "", command->text);
    } else {
        worker_send_idempotent(worker, "%s%s", by_script ? "EVAL call 0 " : "", command->text);
    }
}

static void collections_reply(struct worker *worker, unsigned at, const struct reply_value *value) {
    (void)at;
    if (worker_is_refusal(value)) {
        return;
    }
    if (worker->session[0] != '\0') {
        journal_record(value);
    } else if (value->kind == LINE_BULK) {
        slice_to_text(value->text, worker->session, sizeof worker->session);
    } else if (value->kind != LINE_INTEGER) {
        worker_fail(worker, "cannot open a session", value);
    }
}

static void collections_answered(struct worker *worker, const struct reply_value *value) {
    ((struct collector *)worker)->has_given_up = value == NULL;
    if (value != NULL && reply_has_error(value, "QUOTA")) {
        cover("writes to collections refused at the quota");
    } else {
        journal_record(value);
    }
}

const struct worker_kind worker_collections = {.size = sizeof(struct collector),
                                               .init = collections_init,
                                               .act = collections_act,
                                               .reply = collections_reply,
                                               .answered = collections_answered};
