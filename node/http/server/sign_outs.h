/* Sessions that ended before their time. The nodes tell each other which, in a line of the report
 * on how they are (telemetry/health.c), and pass on what they were told: so it reaches those that
 * were away, and outlives the node that was asked. Pure.
 *
 * A node knows all sign-outs since a moment: its own start, or an earlier one once it has heard
 * from a node that knows more. A session that was made before may have ended unheard. */
#pragma once

#include "node/http/server/pass.h"

enum { SIGN_OUTS = 256 /* of the last ten minutes; with more, the oldest are not known */ };

struct sign_out {
    uint8_t id[PASS_ID_SIZE];
    uint64_t at_s; /* 0: none */
};

struct sign_outs {
    uint64_t since_s;
    bool has_heard; /* from another node */
    struct sign_out list[SIGN_OUTS];
};

void sign_outs_add(struct sign_outs *outs, const uint8_t id[PASS_ID_SIZE], uint64_t at_s);

enum sign_outs_say { SESSION_LASTS, SESSION_HAS_ENDED, SESSION_IS_UNKNOWN };
enum sign_outs_say sign_outs_ask(const struct sign_outs *outs, const struct pass *pass);

/* Appends the line. */
void sign_outs_write(const struct sign_outs *outs, uint64_t now_s, struct buffer *out);
/* Learns from the line in another node's report, if it has one. */
void sign_outs_hear(struct sign_outs *outs, struct slice report);
