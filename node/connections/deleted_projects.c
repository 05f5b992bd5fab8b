#include "node/connections/deleted_projects.h"

#include "base/mem.h"
#include "node/connections/dispatch.h"
#include "node/machine/codec/incarnation.h"
#include "node/sessions/shared/level.h"
#include "node/sessions/shared/project_limits.h"
#include "node/sessions/state/session.h"

enum { ROUNDS = 8 }; /* Each project is polled in one of this many ticks. */

struct poll {
    struct op op;
    struct deleted_projects *deleted;
    uint64_t owner;
};

static struct slice name_of(const struct memory_account *account) {
    return slice_make(account->name, account->name_size);
}

static void on_incarnation(struct op *op, struct result *result) {
    struct poll *poll = op->data;
    struct deleted_projects *deleted = poll->deleted;
    struct memory_account *account = memory_ledger_find(&deleted->host->memory, poll->owner);
    if (account != NULL && result->kind == RESULT_INTEGER && result->integer > 0) {
        account->deleted_index = (uint64_t)result->integer;
        deleted->has_deletion = true;
    }
    deleted->n_reads--;
    op_free_command(op);
    mem_free(poll);
}

/* A stale answer only delays the release, so any replica may give it. */
static void poll_project(struct deleted_projects *deleted, const struct memory_account *account) {
    struct session_host *host = deleted->host;
    const struct command command = {
        .kind = COMMAND_INCARNATION, .token = COMMAND_TOKEN_SERVICE, .project = name_of(account)};
    struct poll *poll = mem_alloc(sizeof *poll);
    *poll = (struct poll){
        .op = {.shard = slot_map_owner(session_host_slots(host), slot_of(command.project)),
               .level = READ_EVENTUAL,
               .done = on_incarnation,
               .data = poll},
        .deleted = deleted,
        .owner = account->node.hash};
    command_encode(&poll->op.command, &command, NULL, 0);
    deleted->n_reads++;
    host->port.submit(host->port.data, &poll->op);
}

static bool belongs_to_deleted_project(const struct session *session) {
    const struct memory_account *account = session->memory.account;
    const struct session_access *access = &session->access;
    if (account->deleted_index == 0 || access->role != ROLE_TOKEN || access->n_known != 1 ||
        session->multiplexing != NULL || !slice_equal(session_project(session), name_of(account))) {
        return false;
    }
    uint64_t index = session_access_login_index(access, name_of(account), access->token);
    return index != 0 && !incarnation_includes(account->deleted_index, index);
}

/* An idle connection stays open, because its client may sign in again. */
static void close_sessions(struct session_host *host) {
    struct error error;
    error_set(&error, ERROR_NOAUTH, "closed: the project was deleted");
    LIST_EACH(struct session, session, &host->sessions, link) {
        if (session->dropped == NULL && belongs_to_deleted_project(session) &&
            session_unfinished_bytes(session) > SESSION_ORDINARY_BYTES) {
            session_abort(session, &error);
        }
    }
}

void deleted_projects_tick(struct deleted_projects *deleted, struct session_host *host) {
    deleted->host = host;
    if (deleted->has_deletion) {
        deleted->has_deletion = false;
        close_sessions(host);
    }
    if (deleted->n_reads > 0) {
        return;
    }
    deleted->round = (deleted->round + 1) % ROUNDS;
    HASH_EACH(struct memory_account, account, &host->memory.accounts, node) {
        /* The account of a multiplexed connection has the name of a project, but another key. */
        if (account->total_bytes > MEMORY_LITTLE_BYTES && account->name_size > 0 &&
            (account->node.hash >> 32) % ROUNDS == deleted->round &&
            account->node.hash == project_limits_key(host->projects, name_of(account)) &&
            session_host_has_level(host, command_rules[COMMAND_INCARNATION].level)) {
            poll_project(deleted, account);
        }
    }
}
