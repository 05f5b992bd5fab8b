/* Clients send the requests of tests/generator/, each in its own project. They have no model of the
 * data: the state machine's own checks and the comparison of the replicas judge the effects. */
#include "node/server/server_internal.h"
#include "tests/generator/generator.h"
#include "tests/sim/cluster.h"
#include "tests/sim/workloads/worker.h"

struct generating_client {
    struct worker worker;
    struct generator generator;
    bool may_be_below_level_7; /* when the pipeline was sent */
};

static void generated_init(struct worker *worker, unsigned number) {
    struct generator *generator = &((struct generating_client *)worker)->generator;
    generator_init(generator, kernel_random(UINT64_MAX), number);
    slice_to_text(slice_of(generator->arguments.project), worker->project, sizeof worker->project);
}

static void generated_act(struct worker *worker) {
    struct generator *generator = &((struct generating_client *)worker)->generator;
    struct buffer commands = {0};
    const struct node *node = cluster_node(worker->node);
    ((struct generating_client *)worker)->may_be_below_level_7 =
        node->server == NULL || locator_level(node->server->locator) < MACHINE_LEVEL_7;
    generator_next_pipeline(generator, host_wall_ns(host_get(0)) / SIM_MS);
    for (struct slice rest = buffer_slice(&generator->text); rest.size > 0; worker->n_asked++) {
        char *text = slice_dup(slice_cut(&rest, '\n'));
        line_add_command(&commands, (struct slice){0}, text);
        mem_free(text);
    }
    line_write(worker->line, &commands);
    buffer_free(&commands);
}

static void generated_reply(struct worker *worker, unsigned at, const struct reply_value *value) {
    const struct reply_value *first =
        value->kind == LINE_ARRAY && value->integer > 0 ? value + 1 : value;
    bool is_error = first->kind == LINE_ERROR;
    /* Release 6 gives this error to a script whose version checks use up the work limit, and log
     * entries of its level must keep their results. */
    bool is_frozen = is_error && ((struct generating_client *)worker)->may_be_below_level_7 &&
                     slice_contains(first->text, "write set contains a duplicate key");
    if (is_error && slice_contains(first->text, "internal error") && !is_frozen) {
        worker_fail(worker, "a generated request", first);
    }
    cover_add("generated requests refused at a limit", reply_has_error(value, "TOOBIG"));
    generator_note_reply(&((struct generating_client *)worker)->generator, at, is_error,
                         is_error || first->kind == LINE_BULK ? first->text : (struct slice){0});
}

const struct worker_kind worker_generated = {.size = sizeof(struct generating_client),
                                             .login = WORKER_AS_ADMIN,
                                             .init = generated_init,
                                             .act = generated_act,
                                             .reply = generated_reply};
