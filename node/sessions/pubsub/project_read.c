#include "node/sessions/pubsub/project_read.h"

#include "base/mem.h"
#include "node/sessions/call.h"

struct op *project_read(const struct session *session, enum command_kind kind, struct slice project,
                        op_done done, void *data) {
    const struct command command = {.kind = kind, .project = project};
    struct op *op = mem_alloc(sizeof *op);
    *op = (struct op){.shard = slot_map_owner(session_slots(session), project_slot(project)),
                      .level = READ_LINEARIZABLE,
                      .client = (uintptr_t)op,
                      .done = done,
                      .data = data};
    command_encode(&op->command, &command, NULL, 0);
    session->host->port.submit(session->host->port.data, op);
    return op;
}
