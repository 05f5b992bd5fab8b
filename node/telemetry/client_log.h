/* Logs slow operations, refused logins and other events that clients cause. Each kind is limited to
 * one line per second, so clients cannot flood the log. Event loop only. */
#pragma once

#include "node/sessions/host.h"

struct client_log;

struct client_log *client_log_new(const struct session_host *sessions);
void client_log_slow(struct client_log *log, const struct session_slow_op *slow);
void client_log_login(struct client_log *log, const struct session_refused_login *login);
void client_log_wrong_protocol(struct client_log *log, const char *peer);
/* The caller limits the rate with client_limit_count_hit(). */
void client_log_limit(const struct client_log *log, enum client_limit client_limit,
                      const char *peer, struct slice project, const char *text);
