#include "client/src/switching.h"

#include <stdio.h>

#include "client/src/project.h"
#include "protocol/health/reason.h"

enum { TOKENS_MAX = 1000 }; /* limits the tokens used per connection; the server allows 1024 */

#define NO_IDENTITY UINT64_MAX /* the target of a switch that leaves all projects */

/* --- commands --------------------------------------------------------------------------------- */

enum step { STEP_READY, STEP_WAITS, STEP_NO_MEMORY };

/* Queues RESET after the requests in flight, because the connection is close to the server's limit
 * on tokens. */
static bool put_reset(struct connection *connection) {
    const struct ikv_options *options = &connection->client->options;
    static const char *const reset[] = {"RESET"};
    const char *auth[] = {"AUTH", options->user, options->secret};
    identity_map_free(&connection->authorised);
    connection->redirect = -1;
    connection->is_consistency_set = false;
    connection->resumes_session = true;
    identity_map_free(&connection->primed);
    identity_map_free(&connection->priming);
    return pipeline_put_internal(&connection->pipeline, ENTRY_SETTING, 0, 1, reset) &&
           (options->secret == NULL ||
            pipeline_put_internal(&connection->pipeline, ENTRY_HANDSHAKE_AUTH, 0, 3, auth));
}

static bool is_authorised(const struct connection *connection, const struct identity *identity) {
    return identity_map_get(&connection->authorised, identity->name_id) == identity->id;
}

static bool put_authorise(struct connection *connection, const struct identity *identity) {
    const char *use[] = {"PROJECT", "USE", identity->name};
    const char *auth[] = {"AUTH", identity->name, identity->token != NULL ? identity->token : "-"};
    if (connection->authorised.table.count >= TOKENS_MAX && !put_reset(connection)) {
        return false;
    }
    bool logs_in = identity->token != NULL && !is_authorised(connection, identity);
    if (logs_in) {
        identity_map_remove(&connection->authorised, identity->name_id);
    }
    connection->has_project = true;
    connection->authorising = identity->id;
    connection->current_identity = 0;
    if (connection->databases != DATABASES_UNTESTED) {
        connection->database = -1; /* A SELECT fails if the previous project's token is revoked. */
    }
    return pipeline_put_internal(&connection->pipeline, ENTRY_AUTHORISE, identity->name_id, 3,
                                 logs_in || connection->lacks_project_use ? auth : use);
}

/* Lets all pending requests of the identity share one round trip for their switch. They do not
 * overtake a request that uses the same project with another token. */
static void gather_requests(struct connection *connection, const struct identity *identity) {
    LIST_EACH_SAFE(struct request, request, &connection->pipeline.pending, link) {
        const struct identity *other = request->project != NULL ? request->project->identity : NULL;
        if (other == identity) {
            request_wait(request, &connection->awaiting_auth);
        } else if (other != NULL && other->name_id == identity->name_id) {
            return;
        }
    }
}

/* Selects the request's project, or makes the request wait until the project is selected. */
static enum step use_project(struct connection *connection, struct request *request) {
    const struct identity *identity = request->project->identity;
    if (connection->current_identity == identity->id) {
        return STEP_READY;
    }
    if (identity->token == NULL && connection->requires_login) {
        /* PROJECT USE would succeed if another handle had logged in to the project. */
        request_end(request, IKV_ERR_AUTH, "NOAUTH authentication required: AUTH project token");
        return STEP_WAITS;
    }
    gather_requests(connection, identity);
    return put_authorise(connection, identity) ? STEP_WAITS : STEP_NO_MEMORY;
}

/* Topology queries leave the control connection in the project whose token they used. A node
 * command that could act on that project waits until the connection has left it. */
static enum step leave_project(struct connection *connection, struct request *request) {
    static const char *const reset[] = {"RESET"};
    if (connection->requires_login) {
        request_end_without_login(request);
        return STEP_WAITS;
    }
    if (!connection->has_project) {
        return STEP_READY;
    }
    request_wait(request, &connection->awaiting_auth);
    identity_map_free(&connection->authorised);
    connection->authorising = NO_IDENTITY;
    connection->current_identity = 0;
    return pipeline_put_internal(&connection->pipeline, ENTRY_AUTHORISE, 0, 1, reset)
               ? STEP_WAITS
               : STEP_NO_MEMORY;
}

/* Selects the request's database, or makes the request wait until a SELECT has succeeded. */
static enum step use_database(struct connection *connection, struct request *request) {
    int database = request->project->database;
    if (connection->database == database) {
        return STEP_READY;
    }
    char number[16];
    const char *argv[] = {"SELECT", number};
    snprintf(number, sizeof number, "%d", database);
    if (database == 0 || connection->databases == DATABASES_SUPPORTED) {
        connection->database = database;
        return pipeline_put_internal(&connection->pipeline, ENTRY_USE, 0, 2, argv) ? STEP_READY
                                                                                   : STEP_NO_MEMORY;
    }
    request_wait(request, &connection->awaiting_select);
    if (connection->databases == DATABASES_TESTING) {
        return STEP_WAITS;
    }
    connection->databases = DATABASES_TESTING;
    connection->database = -1;
    uint64_t name = request->project->identity->name_id;
    return pipeline_put_internal(&connection->pipeline, ENTRY_SELECT, name, 2, argv)
               ? STEP_WAITS
               : STEP_NO_MEMORY;
}

static bool put_session_level(struct connection *connection) {
    static const char *const argv[] = {"CONSISTENCY", "SESSION"};
    connection->is_consistency_set = true;
    return pipeline_put_internal(&connection->pipeline, ENTRY_SETTING, 0, 2, argv);
}

/* Primes a new session connection with a linearizable read. The read advances the connection's
 * session token past everything that earlier connections saw in the shard. Each slot is primed
 * separately, because a split that the client does not know of may have moved other slots. */
static bool put_priming_read(struct connection *connection, uint64_t slot) {
    static const char *const strict[] = {"CONSISTENCY", "LINEARIZABLE"};
    static const char *const read[] = {"EXISTS", "invoke-kv"};
    return identity_map_put(&connection->priming, slot, 1) &&
           pipeline_put_internal(&connection->pipeline, ENTRY_SETTING, 0, 2, strict) &&
           pipeline_put_internal(&connection->pipeline, ENTRY_PRIMING_READ, slot, 2, read) &&
           put_session_level(connection);
}

static enum step prepare_session(struct connection *connection, struct request *request) {
    uint64_t slot = request->project->identity->slot + 1;
    if (connection->resumes_session && request->retry_safe &&
        identity_map_get(&connection->primed, slot) == 0) {
        request_wait(request, &connection->awaiting_priming_read);
        if (identity_map_get(&connection->priming, slot) != 0) {
            return STEP_WAITS;
        }
        return put_priming_read(connection, slot) ? STEP_WAITS : STEP_NO_MEMORY;
    }
    return connection->is_consistency_set || put_session_level(connection) ? STEP_READY
                                                                           : STEP_NO_MEMORY;
}

static enum step prepare_eventual(struct connection *connection, uint32_t max_stale_ms) {
    char number[16];
    const char *argv[] = {"CONSISTENCY", "EVENTUAL", "MAXSTALE", number};
    if (connection->is_consistency_set && connection->max_stale_ms == max_stale_ms) {
        return STEP_READY;
    }
    snprintf(number, sizeof number, "%u", max_stale_ms);
    connection->is_consistency_set = true;
    connection->max_stale_ms = max_stale_ms;
    bool done = pipeline_put_internal(&connection->pipeline, ENTRY_SETTING, 0,
                                      max_stale_ms > 0 ? 4 : 2, argv);
    return done ? STEP_READY : STEP_NO_MEMORY;
}

static enum step prepare_redirect(struct connection *connection, bool redirect) {
    const char *argv[] = {"CLUSTER", "REDIRECT", redirect ? "ON" : "OFF"};
    if (connection->redirect == (redirect ? 1 : 0)) {
        return STEP_READY;
    }
    connection->redirect = redirect ? 1 : 0;
    return pipeline_put_internal(&connection->pipeline, ENTRY_SETTING, 0, 3, argv) ? STEP_READY
                                                                                   : STEP_NO_MEMORY;
}

static enum step switch_context(struct connection *connection, struct request *request) {
    if (request->project == NULL) {
        return request->refuses_tokens ? leave_project(connection, request) : STEP_READY;
    }
    enum step step = use_project(connection, request);
    step = step == STEP_READY ? use_database(connection, request) : step;
    if (step != STEP_READY) {
        return step;
    }
    switch (connection->purpose) {
    case PURPOSE_SESSION:
        return prepare_session(connection, request);
    case PURPOSE_EVENTUAL:
        return prepare_eventual(connection, request->project->max_stale_ms);
    case PURPOSE_WRITE:
    case PURPOSE_READ:
    case PURPOSE_BULK:
        return prepare_redirect(connection, request->redirect);
    default:
        return STEP_READY;
    }
}

bool switching_fill_output(struct connection *connection, size_t max_output) {
    struct pipeline *pipeline = &connection->pipeline;
    struct request *request;
    while (connection->authorising == 0 &&
           (request = pipeline_next_pending(pipeline, max_output)) != NULL) {
        enum step step = switch_context(connection, request);
        if (step == STEP_NO_MEMORY ||
            (step == STEP_READY && !pipeline_put_request(pipeline, request))) {
            return false;
        }
    }
    return true;
}

/* --- replies ---------------------------------------------------------------------------------- */

static void take_slot_requests(struct connection *connection, uint64_t slot, struct list_node *to) {
    LIST_EACH_SAFE(struct request, request, &connection->awaiting_priming_read, link) {
        if (request->project->identity->slot + 1 == slot) {
            list_move(to, &request->link);
        }
    }
}

/* The requests go first, because pending ones of their project were submitted later. */
static void requeue(struct connection *connection, struct list_node *requests) {
    list_splice_tail(requests, &connection->pipeline.pending);
    list_splice_tail(&connection->pipeline.pending, requests);
    connection_mark_dirty(connection);
}

/* The client reports -NOPERM for a switch as an authentication error. */
static void refuse_identity(struct connection *connection, struct list_node *requests) {
    const ikv_value *value = &connection->pipeline.builder.root;
    while (value_has_prefix(value, "NOPERM") && !list_empty(requests)) {
        struct request *request = LIST_ENTRY(list_first(requests), struct request, link);
        request_end(request, request->maybe_applied ? IKV_ERR_UNKNOWN_OUTCOME : IKV_ERR_AUTH,
                    value->data);
    }
    list_splice_tail(&connection->answered, requests);
}

static void on_authorise_reply(struct connection *connection, uint64_t name) {
    const ikv_value *value = &connection->pipeline.builder.root;
    if (value->type != IKV_ERROR && connection->authorising == NO_IDENTITY) {
        connection->has_project = false;
    } else if (value->type != IKV_ERROR) {
        /* If this allocation fails, the next switch authenticates again. */
        (void)identity_map_put(&connection->authorised, name, connection->authorising);
        connection->current_identity = connection->authorising;
    } else if (reason_of(value->data) == REASON_NO_PROJECT_COMMAND) {
        connection->lacks_project_use = true;
    } else {
        refuse_identity(connection, &connection->awaiting_auth);
    }
    connection->authorising = 0;
    requeue(connection, &connection->awaiting_auth);
}

static void on_prime_reply(struct connection *connection, uint64_t slot) {
    struct list_node waiting;
    list_init(&waiting);
    bool precedes_reset = identity_map_get(&connection->priming, slot) == 0;
    identity_map_remove(&connection->priming, slot);
    take_slot_requests(connection, slot, &waiting);
    if (connection->pipeline.builder.root.type == IKV_ERROR) {
        list_splice_tail(&connection->answered, &waiting);
    } else if (precedes_reset) {
        requeue(connection, &waiting);
    } else {
        /* If this allocation fails, the slot is primed again. */
        (void)identity_map_put(&connection->primed, slot, 1);
        requeue(connection, &waiting);
    }
}

/* An error may concern only the project that sent the SELECT, so other projects try again. */
static void on_select_reply(struct connection *connection, uint64_t name) {
    bool is_refused = connection->pipeline.builder.root.type == IKV_ERROR;
    connection->databases = is_refused ? DATABASES_UNTESTED : DATABASES_SUPPORTED;
    LIST_EACH_SAFE(struct request, request, &connection->awaiting_select, link) {
        if (is_refused && request->project->identity->name_id == name) {
            list_move(&connection->answered, &request->link);
        }
    }
    requeue(connection, &connection->awaiting_select);
}

void switching_on_reply(struct connection *connection, const struct entry *entry) {
    if (entry->kind == ENTRY_AUTHORISE) {
        on_authorise_reply(connection, entry->subject);
    } else if (entry->kind == ENTRY_SELECT) {
        on_select_reply(connection, entry->subject);
    } else if (entry->kind == ENTRY_PRIMING_READ) {
        on_prime_reply(connection, entry->subject);
    }
}

void switching_forget_identity(struct connection *connection, const struct ikv_project *project) {
    const struct identity *identity = project->identity;
    if (is_authorised(connection, identity)) {
        identity_map_remove(&connection->authorised, identity->name_id);
    }
    if (connection->current_identity == identity->id) {
        connection->current_identity = 0;
    }
}
