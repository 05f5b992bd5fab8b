/* The recording side of MONITOR. Every node has a *tap* for each monitor in the cluster, which
 * buffers the project's commands until the monitor's node collects them (monitors.h).
 *
 *   query   u64 ID of the tap, u8 enum tap_action, u8 whether the monitor uses a token
 *   answer  u8 enum tap_status, and for each command: u64 Unix time in ms, u64 token of its
 *           client, u32+ line in RESP
 *
 * Event loop only. */
#pragma once

#include "node/feed/channel_query.h"
#include "node/sessions/state/session.h"

enum { TAPS_MAX = 128, TAPS_PER_PROJECT = 4 };

/* TAP_COLLECT also opens a missing tap, for example on a node that has restarted. */
enum tap_action { TAP_OPEN = 0, TAP_COLLECT = 1, TAP_CLOSE = 2 };
enum tap_status { TAP_OK = 0, TAP_OVERFLOWED = 1, TAP_REFUSED = 2 };

void taps_answer(struct session_host *host, const struct channel_query *query, struct buffer *out);
/* Records the session's pending command. Call it only while host->taps is not NULL. */
void taps_record(const struct session *session);
/* Closes the taps that are no longer collected. UINT64_MAX closes all. */
void taps_expire(struct session_host *host, uint64_t now_ms);
