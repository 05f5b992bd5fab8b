#include "node/sessions/pubsub/grant.h"

#include "base/assert.h"
#include "base/mem.h"
#include "node/sessions/incarnation.h"
#include "node/sessions/pubsub/project_read.h"

static void note_barrier(struct grant *grant, uint64_t barrier) {
    grant->is_unverified = barrier == SUBSCRIPTIONS_NO_BARRIER;
    if (!grant->is_unverified && barrier > grant->checked) {
        grant->checked = barrier;
    }
}

void grant_init(struct grant *grant, struct session *session, const struct access_check *check,
                uint64_t applied_index) {
    *grant =
        (struct grant){.session = session,
                       .token = session_access_token(&session->access),
                       .incarnation = check->incarnation,
                       .checked = check->since != SUBSCRIPTIONS_NOW ? check->since : applied_index};
    note_barrier(grant, check->barrier);
    if (grant->is_unverified) {
        /* The repeated check does not validate a project token. */
        ASSERT(session->access.role != ROLE_TOKEN);
        buffer_append_slice(&grant->project, session_project(session));
    }
}

void grant_free(struct grant *grant) {
    if (grant->read != NULL) {
        grant->read->data = NULL;
    }
    buffer_free(&grant->project);
}

void grant_end(const struct grant *grant, const char *code, const char *why) {
    struct session *session = grant->session;
    if (session->closing) {
        return;
    }
    resp_write_error(session_begin_push(session), code, why);
    session->host->stats.errors++;
    session->closing = true;
    session_end_push(session);
}

static void end_suspended(const struct grant *grant) {
    grant_end(grant, "NOPERM",
              "the project of this connection's subscriptions is suspended (state); see "
              "PROJECT LIMITS");
}

static void on_verified(struct op *op, struct result *result) {
    struct grant *grant = op->data;
    if (grant != NULL) {
        grant->read = NULL;
        if (result->kind == RESULT_ERROR) {
            if (result->code == ERROR_NOPERM) {
                end_suspended(grant);
            }
        } else if (grant->reads_incarnation && (uint64_t)result->integer > grant->checked) {
            /* A final error would be wrong if the deletion preceded the subscription. */
            session_drop(grant->session, "the project was deleted before this node could verify a "
                                         "subscription to it");
        } else {
            note_barrier(grant, op->run.seen_index);
            session_notify(grant->session);
        }
    }
    op_free_command(op);
    mem_free(op);
}

void grant_verify(struct grant *grant) {
    if (!grant->is_unverified || grant->read != NULL ||
        !project_read_is_admitted(grant->session, buffer_slice(&grant->project))) {
        return;
    }
    /* Without authentication, all projects with a name have the same owner. */
    bool has_owner = grant->token != COMMAND_TOKEN_OPEN;
    if (has_owner && incarnation_support_is_unknown(grant->session)) {
        return;
    }
    grant->reads_incarnation = has_owner && incarnation_is_supported(grant->session);
    grant->read = project_read(grant->session,
                               grant->reads_incarnation ? COMMAND_INCARNATION : COMMAND_DBSIZE,
                               buffer_slice(&grant->project), on_verified, grant);
}

void grant_on_revocation(const struct grant *grant, const struct machine_event *event) {
    ASSERT(event->key.size == sizeof grant->token);
    if (!incarnation_includes(grant->incarnation, event->index)) {
        return;
    }
    if (machine_event_is_suspension(event)) {
        if (event->index > grant->checked) {
            end_suspended(grant);
        }
    } else if (bytes_get_u64(event->key.data) == grant->token) {
        grant_end(grant, "NOAUTH",
                  "a token used by this connection's subscriptions was revoked or has "
                  "expired, or its project was deleted");
    }
}
