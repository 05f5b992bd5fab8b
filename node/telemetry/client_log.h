/* Logs slow operations, refused logins and other events that clients cause. Each kind is limited to
 * one line per second, so clients cannot flood the log. Event loop only. */
#pragma once

#include "node/sessions/host.h"

struct client_log;

struct client_log *client_log_new(const struct session_host *sessions);
void client_log_slow(struct client_log *log, const struct session_slow *slow);
void client_log_login(struct client_log *log, const struct session_login *login);
void client_log_foreign(struct client_log *log, const char *peer);
/* The caller limits the rate with bounds_note(). */
void client_log_limit(const struct client_log *log, enum bound bound, const char *peer,
                      struct slice project, const char *text);
