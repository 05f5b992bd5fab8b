#include "client/src/once.h"

#include <stdlib.h>
#include <string.h>

#include "client/src/creation.h"
#include "client/src/node.h"
#include "client/src/project.h"
#include "protocol/health/reason.h"

enum {
    ID_SIZE = 64,
    /* Limits how far sequence numbers run ahead of the oldest incomplete write. The server allows
     * 65536. */
    SEQUENCE_WINDOW = 60000,
    SWITCH_MIN_AGE_MS = 1000, /* minimum age of a session before -BUSY causes its replacement */
    /* A use keeps a session for at least five minutes. The rest is left for a write's retries,
     * since a session that expires before them leaves its outcome unknown. */
    UNUSED_MAX_MS = 4 * 60 * 1000,
    CLOSE_TIMEOUT_MS = 250
};

struct once {
    unsigned refs;
    bool is_expired; /* the server replied -NOSESSION */
    char id[ID_SIZE + 1];
    uint64_t opened_ms;
    uint64_t used_at_age_ms; /* the server has renewed the session at this time or later */
    uint64_t next;           /* the next sequence number, starting at 1 */
    /* If not 0, DONE stays at or below this number, and the session takes no further writes. */
    uint64_t done_max;
    struct list_node pending;    /* incomplete requests, ordered by sequence number */
    struct ikv_project *project; /* the project that opened the session; holds a reference */
    struct shard_writes *shard;
};

static void once_unref(struct once *once) {
    if (--once->refs == 0) {
        project_unref(once->project);
        free(once);
    }
}

static void on_slow_opening(struct timer *timer, uint64_t now_ms);

/* Initializes the entry on first use, so that unused entries occupy no physical memory. */
static struct shard_writes *writes_of(ikv_client *client, unsigned number) {
    struct shard_writes *shard = &client->shards[number];
    if (shard->client == NULL) {
        shard->client = client;
        list_init(&shard->waiting);
        timer_init(&shard->slow_opening_timer, on_slow_opening);
    }
    return shard;
}

/* --- opening sessions ------------------------------------------------------------------------- */

struct opening {
    struct shard_writes *shard;
    struct ikv_project *project; /* holds a reference */
    uint64_t started_at_age_ms;
};

static bool has_session(const struct shard_writes *shard) {
    const struct once *once = shard->once;
    return once != NULL && !once->is_expired &&
           shard->client->age_ms < once->used_at_age_ms + UNUSED_MAX_MS;
}

static void install_session(const struct opening *opening, const ikv_value *value) {
    struct shard_writes *shard = opening->shard;
    struct ikv_project *project = opening->project;
    struct once *once = calloc(1, sizeof *once);
    if (once == NULL) {
        return; /* the waiting writes will open another session */
    }
    once->refs = 1;
    once->next = 1;
    once->shard = shard;
    once->opened_ms = shard->client->now_ms;
    once->used_at_age_ms = opening->started_at_age_ms;
    memcpy(once->id, value->data, value->size);
    project_ref(project);
    once->project = project;
    list_init(&once->pending);
    if (shard->once != NULL) {
        once_unref(shard->once);
    }
    shard->once = once;
}

/* Fails the waiting writes of the identity `only`, or all waiting writes if it is NULL. */
static void refuse_waiting(struct shard_writes *shard, const struct identity *only, int error,
                           const char *text) {
    LIST_EACH_SAFE(struct request, request, &shard->waiting, link) {
        if ((only == NULL || request->project->identity == only) &&
            !creation_recover(request, text)) {
            request_end(request, error, text);
        }
    }
}

/* Delays the writes of one identity. Each project has its own fair share of sessions, so another
 * project may be able to open one in the meantime. */
static void postpone_waiting(struct shard_writes *shard, const struct identity *only, int error,
                             const char *text) {
    LIST_EACH_SAFE(struct request, request, &shard->waiting, link) {
        if (request->project->identity == only) {
            request_retry(request, error, text);
        }
    }
}

static void set_waiting_writes_error(struct shard_writes *shard, int error) {
    LIST_EACH(struct request, request, &shard->waiting, link) {
        if (request->last_error == IKV_OK) {
            request->last_error = error;
        }
    }
}

static void on_open_error(struct shard_writes *shard, const struct identity *identity,
                          ikv_reply *reply) {
    int error = ikv_reply_error(reply);
    const char *text = ikv_reply_message(reply);
    if (reason_of(text) == REASON_UNKNOWN_COMMAND) {
        shard->client->once_unsupported = true;
        return;
    }
    /* Another attempt would fail without waiting for anything. None of the writes was applied. */
    if (node_all_failed(shard->client, false)) {
        refuse_waiting(shard, NULL, error, text);
        return;
    }
    switch (error) {
    case IKV_ERR_BUSY:
        postpone_waiting(shard, identity, error, text);
        return;
    case IKV_ERR_TIMEOUT:
    case IKV_ERR_UNREACHABLE:
    case IKV_ERR_TLS:
    case IKV_ERR_PROTOCOL:
    case IKV_ERR_NO_LEADER:
        set_waiting_writes_error(shard,
                                 error); /* each write keeps retrying until its own deadline */
        return;
    default: /* The error may concern only this project, so the others try for themselves. */
        refuse_waiting(shard, identity, error, text);
        return;
    }
}

static void on_open_reply(void *data, ikv_reply *reply) {
    struct opening *opening = data;
    struct shard_writes *shard = opening->shard;
    ikv_client *client = shard->client;
    const ikv_value *value = ikv_reply_value(reply);
    opening->project->identity->n_shared_requests--;
    if (--shard->n_openings == 0) {
        timer_disarm(&shard->slow_opening_timer);
    }
    if (!client->stopping) {
        if (ikv_reply_error(reply) != IKV_OK) {
            on_open_error(shard, opening->project->identity, reply);
        } else if (value->type == IKV_STRING && value->size >= 1 && value->size <= ID_SIZE) {
            install_session(opening, value);
        } else {
            client_note_failure(
                client, IKV_ERR_PROTOCOL,
                "cannot open a session for idempotent writes: unexpected reply to ONCE OPEN");
            refuse_waiting(
                shard, NULL, IKV_ERR_PROTOCOL,
                "cannot open a session for idempotent writes: unexpected reply to ONCE OPEN");
        }
        list_splice_tail(&client->to_route, &shard->waiting);
    }
    project_unref(opening->project);
    free(opening);
}

static void open_session(struct shard_writes *shard, struct ikv_project *project) {
    ikv_client *client = shard->client;
    ikv_bytes argv[] = {ikv_text("ONCE"), ikv_text("OPEN")};
    struct opening *opening = malloc(sizeof *opening);
    struct request *request = opening != NULL ? request_new(project, 2, argv) : NULL;
    if (request == NULL) {
        free(opening);
        return; /* the next write tries again */
    }
    project_ref(project);
    *opening = (struct opening){shard, project, client->age_ms};
    request->is_write = true;
    request->retry_safe = true; /* if the reply is lost, the unused session expires */
    request->fails_on_busy = true;
    project->identity->n_shared_requests++;
    shard->n_openings++;
    wheel_arm(&client->wheel, &shard->slow_opening_timer,
              client->now_ms + CLIENT_SHARED_REQUEST_PATIENCE_MS);
    request_submit_internal(client, request, client->options.timeout_ms, on_open_reply, opening);
}

static void on_slow_opening(struct timer *timer, uint64_t now_ms) {
    struct shard_writes *shard = LIST_ENTRY(timer, struct shard_writes, slow_opening_timer);
    struct ikv_project *project = has_session(shard) ? NULL : request_pick_project(&shard->waiting);
    wheel_arm(&shard->client->wheel, timer, now_ms + CLIENT_SHARED_REQUEST_PATIENCE_MS);
    if (project != NULL && project->identity->n_shared_requests == 0) {
        open_session(shard, project);
    }
}

static void wait_for_session(struct shard_writes *shard, struct request *request) {
    request_wait(request, &shard->waiting);
    if (!has_session(shard) && shard->n_openings == 0) {
        open_session(shard, request_pick_project(&shard->waiting));
    }
}

/* --- sequence numbers ------------------------------------------------------------------------- */

static uint64_t lowest_pending_sequence(const struct once *once) {
    const struct list_node *first = list_first(&once->pending);
    return first == NULL ? once->next : LIST_ENTRY(first, struct request, once_link)->sequence;
}

static void assign_sequence(struct once *once, struct request *request) {
    once->refs++;
    request->once = once;
    request->sequence = once->next++;
    request->numbered_at_age_ms = request->client->age_ms;
    list_push(&once->pending, &request->once_link);
}

/* The server keeps a session's results from its oldest incomplete write on. Returns whether that is
 * a slow write of another project, which the request must not wait for. */
static bool is_held_by_other_project(const struct once *once, const struct request *request) {
    const struct list_node *first = list_first(&once->pending);
    return first != NULL &&
           LIST_ENTRY(first, struct request, once_link)->project->identity->name_id !=
               request->project->identity->name_id;
}

/* Makes later writes open a new session. An incomplete write must hold a reference to this one. */
static void retire(struct once *once) {
    if (once->shard->once == once) {
        once->shard->once = NULL;
        once->refs--;
    }
}

enum once_status once_prepare(struct request *request) {
    ikv_client *client = request->client;
    unsigned shard_id;
    if (request->once != NULL && request->once->is_expired) {
        if (request->maybe_applied) {
            return ONCE_UNKNOWN;
        }
        once_release(request);
    } else if (request->once != NULL && request->once->done_max != 0 && !request->maybe_applied) {
        once_release(request);
    }
    if (request->once != NULL || !request->wants_idempotency || client->options.exactly_once == 0 ||
        client->once_unsupported || !project_shard(request->project, &shard_id)) {
        return ONCE_READY;
    }
    struct shard_writes *shard = writes_of(client, shard_id);
    struct once *once = shard->once;
    if (has_session(shard) && once->next - lowest_pending_sequence(once) < SEQUENCE_WINDOW) {
        assign_sequence(once, request);
        return ONCE_READY;
    }
    if (once != NULL && is_held_by_other_project(once, request)) {
        retire(once);
    }
    wait_for_session(shard, request);
    return ONCE_WAIT;
}

static struct request *new_close_request(const struct once *once) {
    ikv_bytes argv[] = {ikv_text("ONCE"), ikv_text("CLOSE"), ikv_text(once->id)};
    struct request *request = request_new(once->project, 3, argv);
    if (request != NULL) {
        request->is_write = true;
        request->retry_safe = true;
    }
    return request;
}

static void ignore_reply(void *data, ikv_reply *reply) {
    (void)data;
    (void)reply;
}

/* No later DONE will acknowledge the results of a retired session, and they would count against the
 * shard's limit until it expires. */
static void close_retired(const struct once *once) {
    ikv_client *client = once->shard->client;
    struct request *request = once->is_expired || client->stopping ? NULL : new_close_request(once);
    if (request != NULL) {
        request_submit_internal(client, request, client->options.timeout_ms, ignore_reply, NULL);
    }
}

void once_finish(struct request *request) {
    struct once *once = request->once;
    if (once == NULL) {
        return;
    }
    struct shard_writes *shard = once->shard;
    uint64_t lowest = lowest_pending_sequence(once);
    list_remove(&request->once_link);
    request->once = NULL;
    bool can_resume = shard->once == once && !once->is_expired && !shard->client->stopping;
    uint64_t room = can_resume ? lowest_pending_sequence(once) - lowest : 0;
    if (shard->once != once && list_empty(&once->pending)) {
        close_retired(once);
    }
    once_unref(once);
    /* One waiting write resumes for each number by which the window has advanced. They resume in
     * the next iteration, because the caller has not finished yet. */
    for (; room > 0 && !list_empty(&shard->waiting); room--) {
        struct request *first = LIST_ENTRY(list_first(&shard->waiting), struct request, link);
        request_park(first, 0);
    }
}

/* An attempt of a later request may still arrive and name the old number. If DONE passed that
 * number, the shard would conclude that this request was given up, and let the later one overtake.
 */
void once_release(struct request *request) {
    struct once *once = request->once;
    if (once != NULL && request->order.is_named) {
        if (once->done_max == 0 || request->sequence < once->done_max) {
            once->done_max = request->sequence;
        }
        retire(once);
        request->order.is_named = false;
    }
    once_finish(request);
}

void once_note_use(const struct request *request) {
    struct once *once = request->once;
    if (once_is_sent(request) && once->used_at_age_ms < request->numbered_at_age_ms) {
        once->used_at_age_ms = request->numbered_at_age_ms;
    }
}

void once_mark_expired(struct request *request) {
    request->once->is_expired = true;
    /* A restore ends every session, and may also have lowered the feature level. */
    if (request->client->order.support == ORDER_SUPPORTED) {
        request->client->order.support = ORDER_UNKNOWN;
    }
}

/* A session's stored results count against the project that opened it. Other projects switch to a
 * new session instead of waiting for that project to drop below its fair share. */
bool once_switch_session(struct request *request, const char *text) {
    struct once *once = request->once;
    if (once == NULL || request->maybe_applied ||
        reason_of(text) != REASON_RESULTS_UNACKNOWLEDGED ||
        (once->project->identity == request->project->identity &&
         !is_held_by_other_project(once, request)) ||
        request->client->now_ms < once->opened_ms + SWITCH_MIN_AGE_MS) {
        return false;
    }
    struct shard_writes *shard = once->shard;
    retire(once);
    once_release(request);
    if (shard->once != NULL) {
        request_park(request, 0);
        return true;
    }
    wait_for_session(shard, request);
    return true;
}

/* AFTER lets a read go through the log, and lets the shard drop a large result of a read or a
 * script. These requests therefore name the number 0 if they have no predecessor. */
static bool has_after(const struct request *request) {
    return request->order.n_after > 0 || request->order.is_logged_read ||
           request->order.is_numbered_script;
}

unsigned once_argc(const struct request *request) {
    return has_after(request) ? 7 : 5;
}

static bool append_after(struct text *out, const struct order_entry *order) {
    char list[LIMIT_ONCE_PREDECESSORS * sizeof ",18446744073709551615\r\n"];
    size_t size = 0;
    for (uint32_t i = 0, n = 0; n < order->n_after; i++) {
        if (order->claims[i].after != 0) {
            size += text_format_header(list + size, ',', order->claims[i].after) - strlen("\r\n");
            n++;
        }
    }
    return text_append_bulk(out, "AFTER", 5) &&
           (size > 0 ? text_append_bulk(out, list + 1, size - 1) : text_append_bulk(out, "0", 1));
}

bool once_append(struct text *out, const struct request *request) {
    const struct once *once = request->once;
    uint64_t done = lowest_pending_sequence(once);
    done = once->done_max != 0 && once->done_max < done ? once->done_max : done;
    return text_append_bulk(out, "ONCE", 4) && text_append_bulk(out, once->id, strlen(once->id)) &&
           text_append_bulk_number(out, request->sequence) && text_append_bulk(out, "DONE", 4) &&
           text_append_bulk_number(out, done) &&
           (!has_after(request) || append_after(out, &request->order));
}

/* --- shutdown --------------------------------------------------------------------------------- */

static void on_close_reply(void *data, ikv_reply *reply) {
    unsigned *left = data;
    (void)reply;
    (*left)--;
}

static bool leader_is_connected(const struct once *once) {
    ikv_client *client = once->shard->client;
    unsigned shard;
    const struct node *leader = project_shard(once->project, &shard)
                                    ? node_find_id(client, client->topology.leaders[shard])
                                    : NULL;
    return leader != NULL && leader->ready != 0;
}

void once_close_all(ikv_client *client, unsigned *left) {
    *left = 0;
    for (unsigned i = 0; i < CLIENT_SHARDS_MAX; i++) {
        struct once *once = client->shards[i].once;
        if (once == NULL || once->is_expired || !leader_is_connected(once)) {
            continue; /* a session that is not closed expires on the server */
        }
        struct request *request = new_close_request(once);
        if (request != NULL) {
            request->no_retry = true;
            (*left)++;
            request_submit_internal(client, request, CLOSE_TIMEOUT_MS, on_close_reply, left);
        }
    }
}

void once_free_all(ikv_client *client) {
    for (unsigned i = 0; i < CLIENT_SHARDS_MAX; i++) {
        if (client->shards[i].once != NULL) {
            once_unref(client->shards[i].once);
            client->shards[i].once = NULL;
        }
    }
}
