/* Exchanges health reports. Each node sends its report to all others once a second, and sooner when
 * something changes, along with its slow operations and hot keys. Any node can therefore answer for
 * the whole cluster, including nodes that the client cannot reach.
 *
 * A report is a list of `name:value` lines, and unknown lines are ignored. Event loop only. */
#pragma once

#include "node/cluster/state/registry.h"
#include "node/telemetry/recorder.h"

struct health;

struct health *health_new(const struct local_node *local, struct registry *registry,
                          struct session_host *sessions, struct recorder *recorder);
/* Call this on every tick, and health_send() if it returns true. */
bool health_is_due(struct health *health, uint64_t now_ms);
/* `sections` holds the lines that other modules contribute. */
void health_write_report(const struct health *health, const struct status *status,
                         struct slice sections, struct buffer *out);
void health_send(struct health *health, struct slice report, unsigned n_shards, uint64_t now_ms);
/* These two return false if the message is malformed. */
bool health_receive(struct health *health, uint64_t from, struct slice report);
bool health_receive_load(struct health *health, uint64_t from, const struct peer_message *message);
/* CLUSTER HEALTH. */
void health_write_all(const struct health *health, struct slice own, struct buffer *out,
                      int version);
/* The URL of this node's console, or an empty string if other nodes should not link to it. */
void health_console_url(const struct config *config, char text[STATUS_CONSOLE_SIZE]);
/* The URL for applications: http_public_url, the console URL, or one for this host only. */
void health_client_url(const struct config *config, char text[STATUS_CONSOLE_SIZE]);
