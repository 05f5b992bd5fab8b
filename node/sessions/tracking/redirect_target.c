#include "node/sessions/tracking/redirect_target.h"

#include "base/mem.h"
#include "node/machine/codec/incarnation.h"
#include "node/sessions/call.h"
#include "node/sessions/pubsub/subscriptions.h"
#include "node/sessions/tracking/freshness.h"

enum { SILENCE_MAX_MS = 3000, UNSENT_BYTES_MAX = 1 << 20 };

/* One redirection to a session of this node. */
struct source {
    struct trie_member member; /* in host->redirect_sources, by the target's ID */
    struct session *target;
    uint64_t id;
    uint64_t heard_ms;
    uint64_t flush_at_ms;
    struct op *token_check; /* in flight, or NULL */
    uint64_t checked_token;
};

void redirect_request_encode(struct buffer *out, const struct redirect_request *request) {
    buffer_put_u64(out, request->target);
    buffer_put_u64(out, request->id);
    buffer_put_u8(out, request->action);
    buffer_put_u8(out, request->role);
    buffer_put_u8(out, request->invalidates_all);
    buffer_append_slice(out, request->names);
}

bool redirect_request_decode(struct slice bytes, struct redirect_request *request) {
    struct reader reader = reader_make(bytes);
    request->target = reader_u64(&reader);
    request->id = reader_u64(&reader);
    request->action = reader_u8(&reader);
    request->role = reader_u8(&reader);
    request->invalidates_all = reader_u8(&reader) != 0;
    request->names = reader.rest;
    while (reader.rest.size > 0 && !reader.failed) {
        (void)reader_bytes(&reader);
    }
    return reader_done(&reader) && request->action <= REDIRECT_CLOSE;
}

/* ---- pushes ---- */

/* An unsubscribed RESP2 client would mistake a push for a reply, so Redis drops it too. */
static bool understands_pushes(const struct session *session) {
    return session->multiplexing == NULL &&
           (session->version == 3 || subscriptions_are_confirmed(session));
}

void session_push_invalidation(struct session *session, const struct slice *name) {
    if (!understands_pushes(session)) {
        return;
    }
    struct buffer *out = session_begin_push(session);
    buffer_put_text(out, session->version == 3
                             ? ">2\r\n$10\r\ninvalidate\r\n"
                             : "*3\r\n$7\r\nmessage\r\n$20\r\n__redis__:invalidate\r\n");
    if (name != NULL) {
        buffer_put_text(out, "*1\r\n");
        resp_write_bulk(out, *name);
    } else {
        resp_write_null(out, session->version);
    }
    session_end_push(session);
}

/* Stands in for invalidations that their source cannot send again. */
static void invalidate_all(struct session *target) {
    if (target->replies.unsent < target->host->limits.max_output + 2 * UNSENT_BYTES_MAX) {
        session_push_invalidation(target, NULL);
    } else {
        session_drop(target, "the client does not read its invalidations");
    }
}

static enum redirect_status deliver(struct session *target,
                                    const struct redirect_request *request) {
    bool may_be_subscribing = target->ops.blocked && !understands_pushes(target);
    if ((request->invalidates_all || request->names.size > 0) &&
        (may_be_subscribing || target->replies.unsent >= UNSENT_BYTES_MAX)) {
        return REDIRECT_BUSY;
    }
    for (struct reader names = reader_make(request->names); names.rest.size > 0;) {
        struct slice name = reader_bytes(&names);
        session_push_invalidation(target, &name);
    }
    if (request->invalidates_all) {
        session_push_invalidation(target, NULL);
    }
    return REDIRECT_OK;
}

/* ---- sources ---- */

/* Shared and HTTP connections carry other clients' requests. */
static bool may_receive(const struct session *target, struct slice project, uint8_t role) {
    return target->access.role == role && slice_equal(session_project(target), project) &&
           !target->closing && !target->is_http && target->parent == NULL &&
           target->multiplexing == NULL;
}

static struct source *add_source(struct session_host *host, struct slice project,
                                 uint64_t incarnation, const struct redirect_request *request) {
    LIST_EACH(struct session, session, &host->sessions, link) {
        /* The connections of a deleted project stay open. */
        if (session->id == request->target &&
            incarnation_includes(incarnation, session_access_login_index(&session->access, project,
                                                                         session->access.token))) {
            struct source *source = mem_alloc(sizeof *source);
            *source = (struct source){.target = session, .id = request->id};
            trie_add(&host->redirect_sources, SLICE_U64(session->id), &source->member);
            return source;
        }
    }
    return NULL;
}

static struct source *find_source(const struct session_host *host,
                                  const struct redirect_request *request) {
    const struct trie_node *node = trie_find(&host->redirect_sources, SLICE_U64(request->target));
    if (node != NULL) {
        LIST_EACH(struct source, source, &node->members, member.link) {
            if (source->id == request->id) {
                return source;
            }
        }
    }
    return NULL;
}

static void free_source(struct source *source) {
    if (source->token_check != NULL) {
        source->token_check->data = NULL;
    }
    trie_remove(&source->target->host->redirect_sources, &source->member);
    mem_free(source);
}

enum redirect_status redirect_target_handle(struct session_host *host, struct slice project,
                                            uint64_t incarnation,
                                            const struct redirect_request *request) {
    if (!client_ids_share_node(request->target, host->last_id + 1)) {
        return REDIRECT_UNANSWERED;
    }
    /* A restarted node reuses its IDs, so only REDIRECT_OPEN may look for the connection. */
    struct source *source = find_source(host, request);
    if (source == NULL && request->action == REDIRECT_OPEN) {
        source = add_source(host, project, incarnation, request);
    }
    if (source == NULL) {
        return REDIRECT_GONE;
    }
    if (!may_receive(source->target, project, request->role)) {
        free_source(source);
        return REDIRECT_GONE;
    }
    source->heard_ms = session_host_now_ms(host);
    source->flush_at_ms = source->heard_ms + SILENCE_MAX_MS;
    enum redirect_status status = deliver(source->target, request);
    if (request->action == REDIRECT_CLOSE) {
        if (status == REDIRECT_BUSY) {
            invalidate_all(source->target);
        }
        free_source(source);
    }
    return status;
}

void redirect_target_answer(struct session_host *host, const struct channel_query *query,
                            struct buffer *out) {
    struct reader args = reader_make(query->args);
    struct redirect_request request;
    if (redirect_request_decode(reader_bytes(&args), &request)) {
        buffer_put_u8(out, (uint8_t)redirect_target_handle(host, query->project, query->incarnation,
                                                           &request));
    }
}

static void on_token_checked(struct op *op, struct result *result) {
    struct source *source = op->data;
    freshness_read_free(op);
    if (source == NULL) {
        return;
    }
    source->token_check = NULL;
    if (result->kind == RESULT_ERROR && result->code == ERROR_NOAUTH &&
        source->target->access.token == source->checked_token) {
        source->target->closing = true;
        session_notify(source->target);
    }
}

/* A subscriber learns of its token's revocation from the feed. Another target has to ask. */
static void check_token(struct source *source) {
    const struct session *target = source->target;
    if (target->access.role == ROLE_TOKEN && session_access_has_project(&target->access) &&
        !subscriptions_exist(target) && source->token_check == NULL) {
        source->checked_token = target->access.token;
        source->token_check =
            freshness_read_new(target->host, session_project(target), source->checked_token);
        source->token_check->done = on_token_checked;
        source->token_check->data = source;
        target->host->port.submit(target->host->port.data, source->token_check);
    }
}

static void check_sources(const struct trie_node *target, uint64_t now_ms) {
    struct list_node *next = target->members.next;
    check_token(LIST_ENTRY(next, struct source, member.link));
    /* The trie's node is freed with its last member. */
    for (unsigned left = target->n_members; left > 0; left--) {
        struct source *source = LIST_ENTRY(next, struct source, member.link);
        next = next->next;
        if (now_ms >= source->flush_at_ms) {
            source->flush_at_ms = now_ms + SILENCE_MAX_MS;
            invalidate_all(source->target);
        }
        if (now_ms >= source->heard_ms + REDIRECT_FORGET_MS) {
            free_source(source);
        }
    }
}

void redirect_targets_tick(struct session_host *host, uint64_t now_ms) {
    for (const struct trie_node *next = trie_first(&host->redirect_sources); next != NULL;) {
        const struct trie_node *target = next;
        next = trie_next(target);
        check_sources(target, now_ms);
    }
}

void redirect_target_end(struct session *session) {
    const struct trie_node *node;
    while ((node = trie_find(&session->host->redirect_sources, SLICE_U64(session->id))) != NULL) {
        free_source(TRIE_OWNER(node, struct source, member));
    }
}
