/*
 * Console sessions that signed out before they expired. Nodes gossip this list in one line of their
 * health reports (telemetry/health.c), so a sign-out reaches nodes that were unreachable and
 * survives the node that received it. No I/O.
 *
 * The list is complete from `since_s` on: the node's start, or an earlier time learned from a peer.
 * A session issued before then may have signed out without this node's knowledge.
 */
#pragma once

#include "node/http/server/pass.h"

enum { SIGN_OUTS_MAX = 256 /* beyond this number, the oldest sign-outs are forgotten */ };

struct sign_out {
    uint8_t id[PASS_ID_SIZE];
    uint64_t at_s; /* 0 for an unused entry */
};

struct sign_outs {
    uint64_t since_s;
    bool has_heard; /* a peer's list has been merged */
    struct sign_out list[SIGN_OUTS_MAX];
};

void sign_outs_add(struct sign_outs *outs, const uint8_t id[PASS_ID_SIZE], uint64_t at_s);

enum sign_out_state { SESSION_IS_VALID, SESSION_HAS_ENDED, SESSION_IS_UNKNOWN };
enum sign_out_state sign_outs_check(const struct sign_outs *outs, const struct pass *pass);

/* Appends the signed_out line of a health report. */
void sign_outs_write(const struct sign_outs *outs, uint64_t now_s, struct buffer *out);
/* Merges the signed_out line of a peer's report, if there is one. */
void sign_outs_merge(struct sign_outs *outs, struct slice report);
