#include "node/sessions/pubsub/project_read.h"

#include "base/mem.h"
#include "node/sessions/call.h"
#include "node/sessions/shared/project_limits.h"

struct project_read {
    struct op op; /* first, because the caller frees this struct as an operation */
    op_done done;
    struct project_limits *projects;
    uint64_t project_key; /* 0 if the read is not charged */
};

static uint64_t key_of(const struct session *session, struct slice project) {
    const struct project_limits *projects = session->host->projects;
    return projects != NULL && session->access.role != ROLE_ADMIN
               ? project_limits_key(projects, project)
               : 0;
}

bool project_read_is_admitted(const struct session *session, struct slice project) {
    uint64_t key = key_of(session, project);
    return key == 0 ||
           project_limits_may_begin(session->host->projects, key, sizeof(struct project_read));
}

static void on_done(struct op *op, struct result *result) {
    const struct project_read *read = LIST_ENTRY(op, struct project_read, op);
    if (read->project_key != 0) {
        project_limits_end_op(read->projects, read->project_key, sizeof *read);
    }
    read->done(op, result);
}

struct op *project_read(const struct session *session, enum command_kind kind, struct slice project,
                        op_done done, void *data) {
    const struct command command = {.kind = kind, .project = project};
    struct session_host *host = session->host;
    struct project_read *read = mem_alloc(sizeof *read);
    *read = (struct project_read){
        .op = {.shard = slot_map_owner(session_slots(session), project_slot(project)),
               .level = READ_LINEARIZABLE,
               .client = (uintptr_t)read,
               .done = on_done,
               .data = data},
        .done = done,
        .projects = host->projects,
        .project_key = key_of(session, project)};
    command_encode(&read->op.command, &command, NULL, 0);
    if (read->project_key != 0) {
        project_limits_begin_op(read->projects, read->project_key, sizeof *read,
                                session_host_now_us(host));
    }
    host->port.submit(host->port.data, &read->op);
    return &read->op;
}
