#include "client/src/request.h"

#include <stdlib.h>
#include <string.h>

#include "client/src/backoff.h"
#include "client/src/node.h"
#include "client/src/project.h"

enum {
    /* Larger bodies are allocated separately, so that they can be freed before the reply. */
    INLINE_BODY_BYTES_MAX = 16 * 1024,
    /* At one of the client's limits, a quarter more is reserved for the projects that hold at most
     * 1/64 of it. One project's backlog therefore does not fail the requests of the others. */
    RESERVE_DIVISOR = 4,
    SMALL_SHARE_DIVISOR = 64,
    RETRY_FIRST_MS = 10,
    RETRY_MAX_MS = 500
};

/* --- creation --------------------------------------------------------------------------------- */

static struct request *allocate_request(struct ikv_project *project, size_t body_size,
                                        char **body) {
    bool is_inline = body_size <= INLINE_BODY_BYTES_MAX;
    struct request *request = malloc(sizeof *request + (is_inline ? body_size : 0));
    if (request == NULL) {
        return NULL;
    }
    memset(request, 0, sizeof *request);
    if (is_inline) {
        *body = (char *)request + sizeof *request;
    } else {
        request->body_memory = malloc(body_size);
        *body = request->body_memory;
    }
    if (*body == NULL) {
        free(request);
        return NULL;
    }
    request->body = *body;
    request->body_size = body_size;
    if (project != NULL) {
        project_ref(project);
        request->project = project;
    }
    list_init(&request->link);
    list_init(&request->active_link);
    list_init(&request->once_link);
    return request;
}

static char *put_bulk(char *at, const ikv_bytes *bytes) {
    at += text_format_header(at, '$', bytes->size);
    if (bytes->size > 0) {
        memcpy(at, bytes->data, bytes->size);
    }
    at += bytes->size;
    *at++ = '\r';
    *at++ = '\n';
    return at;
}

static size_t bulk_size(const ikv_bytes *bytes) {
    size_t digits = 1;
    for (size_t rest = bytes->size; rest >= 10; rest /= 10) {
        digits++;
    }
    return 1 + digits + 2 + bytes->size + 2;
}

struct request *request_new(struct ikv_project *project, size_t argc, const ikv_bytes *argv) {
    size_t size = 0;
    for (size_t i = 0; i < argc; i++) {
        size += bulk_size(&argv[i]);
    }
    char *body = NULL;
    struct request *request = allocate_request(project, size, &body);
    if (request == NULL) {
        return NULL;
    }
    for (size_t i = 0; i < argc; i++) {
        body = put_bulk(body, &argv[i]);
    }
    request->argc = (uint32_t)argc;
    return request;
}

struct request *request_new_transaction(struct ikv_project *project, uint32_t commands,
                                        const void *body, size_t size) {
    char *copy = NULL;
    struct request *request = allocate_request(project, size, &copy);
    if (request != NULL) {
        memcpy(copy, body, size);
        request->commands = commands;
    }
    return request;
}

bool request_append_command(struct text *out, size_t argc, const ikv_bytes *argv) {
    bool done = text_append_header(out, '*', argc);
    for (size_t i = 0; i < argc && done; i++) {
        done = text_append_bulk(out, argv[i].data, argv[i].size);
    }
    return done;
}

struct request *request_new_control(const struct node *node, struct ikv_project *project,
                                    size_t argc, const ikv_bytes *argv) {
    struct request *request = request_new(project, argc, argv);
    if (request != NULL) {
        memcpy(request->node_name, node->name, sizeof request->node_name);
        request->control = true;
        request->retry_safe = true;
        request->no_retry = true;
    }
    return request;
}

void request_free(struct request *request) {
    if (request->project != NULL) {
        project_unref(request->project);
    }
    reply_clear(&request->reply);
    free(request->body_memory);
    free(request);
}

void ikv_reply_free(ikv_reply *reply) {
    if (reply == NULL) {
        return;
    }
    if (reply->is_standalone) {
        reply_clear(reply);
        free(reply);
    } else {
        request_free((struct request *)reply);
    }
}

/* --- submission ------------------------------------------------------------------------------- */

/* Adds `amount` to both counters, and returns whether that is within the limit. */
static bool charge(atomic_size_t *total, atomic_size_t *own, size_t amount, uint64_t limit) {
    size_t all = atomic_fetch_add(total, amount) + amount;
    bool is_small =
        own != NULL && atomic_fetch_add(own, amount) + amount <= limit / SMALL_SHARE_DIVISOR;
    return all <= limit + (is_small ? limit / RESERVE_DIVISOR : 0);
}

static void release_capacity(ikv_client *client, const struct request *request) {
    atomic_fetch_sub(&client->n_requests, 1);
    atomic_fetch_sub(&client->n_bytes, request->body_size);
    if (request->project != NULL) {
        atomic_fetch_sub(&request->project->identity->n_requests, 1);
        atomic_fetch_sub(&request->project->identity->n_bytes, request->body_size);
    }
}

static int reserve_capacity(ikv_client *client, const struct request *request) {
    struct identity *own = request->project != NULL ? request->project->identity : NULL;
    bool count_fits = charge(&client->n_requests, own != NULL ? &own->n_requests : NULL, 1,
                             client->options.max_requests);
    bool size_fits = charge(&client->n_bytes, own != NULL ? &own->n_bytes : NULL,
                            request->body_size, client->options.max_bytes);
    if (count_fits && size_fits) {
        return IKV_OK;
    }
    release_capacity(client, request);
    return IKV_ERR_BUSY;
}

int request_admit(ikv_client *client, struct request *request, uint32_t timeout_ms,
                  ikv_callback callback, void *data) {
    int error = reserve_capacity(client, request);
    if (error != IKV_OK) {
        return error;
    }
    uint64_t timeout = timeout_ms > 0 ? timeout_ms : client->options.timeout_ms;
    request->client = client;
    request->deadline_ms = clock_now_ms() + timeout;
    request->has_default_timeout = timeout_ms == 0;
    request->callback = callback;
    request->data = data;
    pthread_mutex_lock(&client->mutex);
    if (client->closing) {
        pthread_mutex_unlock(&client->mutex);
        release_capacity(client, request);
        return IKV_ERR_CLOSED;
    }
    return IKV_OK;
}

int request_submit(ikv_client *client, struct request *request, uint32_t timeout_ms,
                   ikv_callback callback, void *data) {
    int error = request_admit(client, request, timeout_ms, callback, data);
    if (error != IKV_OK) {
        return error;
    }
    client->consecutive_calls = 0;
    list_push(&client->inbox, &request->link);
    if (client->corked == 0) {
        client_wake(client);
    }
    pthread_mutex_unlock(&client->mutex);
    return IKV_OK;
}

void request_submit_internal(ikv_client *client, struct request *request, uint64_t timeout_ms,
                             ikv_callback callback, void *data) {
    request->client = client;
    request->is_internal = true;
    request->callback = callback;
    request->data = data;
    request->deadline_ms = client->now_ms + timeout_ms;
    list_push(&client->to_route, &request->link);
}

/* --- completion ------------------------------------------------------------------------------- */

void request_end_answered(struct request *request) {
    timer_disarm(&request->timer);
    request_wait(request, &request->client->to_route);
    request->state = REQUEST_COMPLETED;
}

void request_end(struct request *request, int error, const char *text) {
    reply_set_error(&request->reply, error, text);
    request_end_answered(request);
}

void request_end_without_login(struct request *request) {
    request_end(request, IKV_ERR_AUTH,
                "NOAUTH authentication required: this command needs a project or a credential, "
                "because the token of an arbitrary project must not be used for it");
}

void request_call_back(struct request *request) {
    ikv_client *client = request->client;
    if (!request->is_internal) {
        release_capacity(client, request);
        client->has_run_callback |= !request->is_blocking;
    }
    /* Freed now, because ikv_reply_take() keeps the request allocated. */
    free(request->body_memory);
    request->body_memory = NULL;
    if (request->project != NULL) {
        project_unref(request->project);
        request->project = NULL;
    }
    bool taken = false;
    request->reply.taken = &taken;
    request->callback(request->data, &request->reply);
    if (!taken) {
        request_free(request);
    }
}

/* --- retries ---------------------------------------------------------------------------------- */

void request_wait(struct request *request, struct list_node *list) {
    list_move(list, &request->link);
    request->state = REQUEST_WAITING;
}

enum prospect { PROSPECT_BUSY, PROSPECT_REJECTED, PROSPECT_UNTESTED, PROSPECT_ACCEPTED };

static enum prospect prospect_of(const struct ikv_project *project) {
    const struct identity *identity = project->identity;
    return identity->n_shared_requests > 0        ? PROSPECT_BUSY
           : identity->state == IDENTITY_REJECTED ? PROSPECT_REJECTED
           : identity->state == IDENTITY_UNTESTED ? PROSPECT_UNTESTED
                                                  : PROSPECT_ACCEPTED;
}

struct ikv_project *request_pick_project(const struct list_node *waiting) {
    struct ikv_project *best = NULL;
    LIST_EACH(struct request, request, waiting, link) {
        struct ikv_project *project = request->project;
        if (project != NULL && prospect_of(project) == PROSPECT_ACCEPTED) {
            return project;
        }
        if (project != NULL && (best == NULL || prospect_of(project) > prospect_of(best))) {
            best = project;
        }
    }
    return best;
}

void request_park(struct request *request, uint64_t delay_ms) {
    ikv_client *client = request->client;
    uint64_t at_ms = client->now_ms + delay_ms;
    request->guessed_ms = 0;
    request->order.is_underway = false;
    list_remove(&request->link);
    request->state = REQUEST_WAITING;
    wheel_arm(&client->wheel, &request->timer,
              at_ms < request->deadline_ms ? at_ms : request->deadline_ms);
}

void request_note_error(struct request *request, int error, const char *text) {
    reply_set_error(&request->reply, IKV_OK, text);
    request->last_error = error;
}

void request_retry(struct request *request, int error, const char *text) {
    ikv_client *client = request->client;
    request_note_error(request, error, text);
    request->attempts++;
    request_park(request,
                 backoff_ms(&client->prng, request->attempts, RETRY_FIRST_MS, RETRY_MAX_MS));
}

void request_on_connection_lost(struct request *request, bool sent, int error, const char *text) {
    bool is_uncertain = sent && !request->retry_safe;
    if (is_uncertain && request->once == NULL) {
        request_end(request, IKV_ERR_UNKNOWN_OUTCOME, text);
        return;
    }
    request->maybe_applied |= is_uncertain;
    if (request->no_retry) {
        request_end(request, error, text);
    } else if (sent && request->attempts > 0) {
        request_retry(request, error, text);
    } else {
        /* Retry immediately. Backoff starts only with the second lost connection. */
        request->attempts += sent ? 1 : 0;
        request_note_error(request, error, text);
        request_park(request, 0);
    }
}
