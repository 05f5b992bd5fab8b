#include "node/sessions/state/memory.h"

#include "node/sessions/shared/project_limits.h"

static enum memory_kind input_kind(size_t bytes) {
    return bytes > SESSION_INPUT_SLACK ? MEMORY_LARGE_INPUT : MEMORY_INPUT;
}

/* A session joins its project only with its first complete command, which for an HTTP request is
 * the very command that is being received. */
static uint64_t owner_of(const struct session *session) {
    if (session->usage.project_key != 0) {
        return session->usage.project_key;
    }
    if (session->parent != NULL) {
        return session->parent->memory.account->node.hash;
    }
    if (session->access.role == ROLE_ADMIN) {
        return MEMORY_OWNER_ADMINS;
    }
    if (session->multiplexing != NULL && session->usage.connection_key != 0) {
        return session->usage.connection_key;
    }
    const struct project_limits *projects = session->host->projects;
    bool has_project =
        session->multiplexing == NULL && session_access_has_project(&session->access);
    return has_project && projects != NULL ? project_limits_key(projects, session_project(session))
                                           : MEMORY_OWNER_NONE;
}

/* The connection comes last, because its charge keeps the account from being freed. */
static void charge_all(const struct session *session, struct memory_account *account,
                       int64_t sign) {
    struct memory_ledger *ledger = &session->host->memory;
    const struct {
        enum memory_kind kind;
        size_t bytes;
    } charges[] = {{input_kind(session->input.memory), session->input.memory},
                   {MEMORY_REPLIES, session->reply_memory.small},
                   {MEMORY_REPLY_BACKLOG, session->reply_memory.charged},
                   {MEMORY_CONNECTIONS, session->memory.connection_bytes}};
    for (size_t i = 0; i < sizeof charges / sizeof charges[0]; i++) {
        if (charges[i].bytes > 0) {
            memory_account_charge(ledger, account, charges[i].kind,
                                  sign * (int64_t)charges[i].bytes);
        }
    }
}

/* A deferred read has left the router, which accounts for the state of other operations. It must
 * not count as a reply, or it could wait for the memory that it holds itself. */
static void update_connection(struct session *session) {
    enum { DEFERRED_READ_BYTES = 1024 }; /* its reply slot, with the buffers for its command */
    struct session_memory *memory = &session->memory;
    size_t bytes = sizeof *session + memory->transport_bytes + memory->queued_input_bytes +
                   session_access_memory(&session->access) +
                   (size_t)session->ops.deferred * DEFERRED_READ_BYTES;
    if (bytes != memory->connection_bytes) {
        memory_account_charge(&session->host->memory, memory->account, MEMORY_CONNECTIONS,
                              (int64_t)bytes - (int64_t)memory->connection_bytes);
        memory->connection_bytes = bytes;
    }
}

static void set_reclaimable(struct session *session, size_t bytes) {
    session->host->reclaimable_input += bytes - session->input.reclaimable;
    session->input.reclaimable = bytes;
}

void session_memory_open(struct session *session) {
    session->memory.account =
        memory_ledger_open(&session->host->memory, MEMORY_OWNER_NONE, (struct slice){0});
    update_connection(session);
    session_memory_set_input(session, resp_parser_memory(session->input.parser));
}

void session_memory_close(struct session *session) {
    set_reclaimable(session, 0);
    charge_all(session, session->memory.account, -1);
    session->memory.account = NULL;
}

void session_memory_update_owner(struct session *session, struct slice project) {
    struct memory_account *old = session->memory.account;
    if (old == NULL) {
        return;
    }
    uint64_t owner = owner_of(session);
    if (owner != old->node.hash) {
        session->memory.account = memory_ledger_open(&session->host->memory, owner, project);
        charge_all(session, session->memory.account, 1);
        charge_all(session, old, -1);
    }
    update_connection(session);
}

void session_memory_add_transport(struct session *session, size_t bytes) {
    session->memory.transport_bytes += bytes;
    update_connection(session);
}

void session_memory_set_queued_input(struct session *session, size_t bytes) {
    if (bytes != session->memory.queued_input_bytes) {
        session->memory.queued_input_bytes = bytes;
        update_connection(session);
    }
}

void session_memory_set_deferred(struct session *session, unsigned n_reads) {
    session->ops.deferred = n_reads;
    update_connection(session);
}

void session_memory_set_input(struct session *session, size_t bytes) {
    struct memory_ledger *ledger = &session->host->memory;
    struct memory_account *account = session->memory.account;
    size_t before = session->input.memory;
    memory_account_charge(ledger, account, input_kind(before), -(int64_t)before);
    memory_account_charge(ledger, account, input_kind(bytes), (int64_t)bytes);
    session->input.memory = bytes;
    set_reclaimable(session, bytes > SESSION_INPUT_SLACK && !session->closing ? bytes : 0);
}

void session_memory_charge(struct session *session, uint64_t key, enum memory_kind kind,
                           int64_t bytes) {
    if (key != 0) {
        memory_ledger_charge(&session->host->memory, key, kind, bytes);
        session->memory.subscribed_bytes += (size_t)bytes;
    }
}

static void charge_project(void *data, struct slice project, enum memory_kind kind, int64_t bytes) {
    struct session_host *host = data;
    uint64_t key = project_limits_key(host->projects, project);
    memory_account_charge(&host->memory, memory_ledger_open(&host->memory, key, project), kind,
                          bytes);
}

struct memory_charger session_host_memory_charger(struct session_host *host) {
    return (struct memory_charger){charge_project, host};
}

__attribute__((cold, noinline)) static enum error_code
check_under_pressure(const struct session_host *host, enum memory_level level, uint64_t used,
                     uint64_t max, uint64_t held, bool is_write, struct error *error) {
    if (!memory_blame_refuses(&host->blame, level, held, is_write)) {
        return ERROR_NONE;
    }
    bool is_blamed = host->blame.spares_others && memory_is_blamed(&host->blame, held);
    return error_set(error, ERROR_BUSY,
                     "this node uses %llu MiB of memory, close to its limit of %llu MiB "
                     "(max_memory)%s; try again later",
                     (unsigned long long)(used / MIB), (unsigned long long)(max / MIB),
                     is_blamed ? ", and this project's clients hold a large part of it" : "");
}

enum error_code session_host_check_memory(const struct session_host *host, uint64_t held,
                                          bool is_write, struct error *error) {
    const struct session_port *port = &host->port;
    uint64_t used = 0, max = 0;
    enum memory_level level =
        port->memory != NULL ? port->memory(port->data, &used, &max) : MEMORY_ENOUGH;
    return level == MEMORY_ENOUGH
               ? ERROR_NONE
               : check_under_pressure(host, level, used, max, held, is_write, error);
}

void session_host_recount_memory(const struct session_host *host) {
    const struct memory_ledger *ledger = &host->memory;
    uint64_t connections = 0, input = 0, reclaimable = 0, replies = 0, accounts = 0;
    LIST_EACH(const struct session, session, &host->sessions, link) {
        ASSERT(memory_ledger_find(ledger, session->memory.account->node.hash) ==
               session->memory.account);
        connections += session->memory.connection_bytes;
        input += session->input.memory;
        reclaimable += session->input.reclaimable;
        replies += session->reply_memory.small + session->reply_memory.charged;
    }
    HASH_EACH(struct memory_account, account, &ledger->accounts, node) {
        accounts += account->total_bytes;
    }
    ASSERT(connections == ledger->bytes[MEMORY_CONNECTIONS] && accounts == ledger->client_bytes);
    ASSERT(reclaimable == host->reclaimable_input);
    ASSERT(input == memory_ledger_input(ledger) && replies == memory_ledger_replies(ledger));
}
