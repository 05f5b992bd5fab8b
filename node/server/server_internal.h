/* The server creates the node's modules, connects their ports and calls them from the event loop.
 * It makes no decisions about the cluster, and no module sees this struct. */
#pragma once

#include "node/backup/exporter.h"
#include "node/cluster/heal/healer.h"
#include "node/cluster/join/join.h"
#include "node/cluster/membership/membership.h"
#include "node/cluster/placement/placer.h"
#include "node/cluster/recovery/coordinator.h"
#include "node/cluster/state/budgets.h"
#include "node/config/tls_files.h"
#include "node/connections/deleted_projects.h"
#include "node/connections/listener_uv.h"
#include "node/disk/scrubber.h"
#include "node/http/server/http.h"
#include "node/process/crash_loop.h"
#include "node/process/notify.h"
#include "node/scripts/scripts.h"
#include "node/server/expiring_counter.h"
#include "node/sessions/auth/credentials.h"
#include "node/telemetry/collector.h"
#include "node/telemetry/digests.h"
#include "node/telemetry/health.h"
#include "node/telemetry/memory_monitor.h"

enum { SERVER_TICK_MS = 20 }; /* the resolution of deadlines, retries and expiry */

enum snapshot_urgency { URGENCY_READ_REPLICA, URGENCY_REDUNDANCY, URGENCY_QUORUM };

/* The most urgent recent request for a snapshot of a shard. */
struct snapshot_claim {
    uint64_t node;
    enum snapshot_urgency urgency;
    uint64_t until_ms;
};

/* See isolation.c. */
struct isolation {
    uint64_t checked_ms;
    uint64_t resumed_ms; /* when this node last started or ended a pause */
    bool is_reported;
};

struct server {
    struct local_node local;
    /* The modules, in the order of their creation. Each uses only modules that precede it. */
    struct shards *shards;
    struct disk_monitor *disk;
    struct registry *registry;
    struct restore *restore;
    struct feed *feed;
    struct router *router;
    struct sandboxes *sandboxes;
    struct scripts *scripts;
    struct budgets *budgets;
    struct locator *locator;
    struct changes *changes;
    struct ledger *ledger;
    struct archive *archive;
    struct exporter *exporter;
    struct fitness *fitness;
    struct observer *observer;
    struct upgrade *upgrade;
    struct splitter *splitter;
    struct relay *relay;
    struct pubsub_census *census;
    struct subscriber_sync *subscriber_sync;
    struct expiring_counter expiring_counter;
    struct placer *placer;
    struct membership *membership;
    struct admission *admission;
    struct join *join;
    struct peers *peers;
    struct snapshot_streams *streams;
    struct healer *healer;
    struct fences *fences;
    struct participant *participant;
    struct coordinator *coordinator;
    struct scrubber *scrubber;
    struct session_host sessions;
    struct isolation isolation;
    struct digests *digests;
    uint64_t conflict_logged_ms;
    struct client_log *client_log;
    struct audit_backlog *audit_backlog;
    struct memory_monitor *memory_monitor;
    struct deleted_projects deleted_projects;
    struct recorder *recorder;
    struct health *health;
    struct collector *collector;
    struct listener *listener;
    struct http *http;
    char http_url[STATUS_CONSOLE_SIZE];

    int lock_fd;
    struct credentials credentials;
    struct tls_files tls;
    struct notify notify;
    struct crash_loop crash_loop;

    uv_prepare_t prepare;
    uv_check_t check;
    uv_timer_t wake; /* ends the poll phase when a Raft timer is due */
    uv_timer_t tick;
    bool is_idle;           /* as of the last tick */
    bool was_bootstrapping; /* likewise */
    uint64_t activity;      /* changes with traffic from clients and peers */
    uint64_t heard_ms;      /* see group_set_received_until() */
    uint64_t last_period_ms;
    uint64_t stop_deadline_ms;
    struct snapshot_claim snapshot_claims[LIMIT_SHARDS];
};

/* status.c */
const struct status *server_status(void *data);
void server_write_health(void *data, struct buffer *out, int version);
void server_send_health(struct server *server, uint64_t now_ms);
bool server_receive_health(struct server *server, uint64_t from, struct slice report);
void server_notify(struct server *server, uint64_t now_ms);
void server_update_request_budget(struct server *server);
void server_update_restored_id(struct server *server);

/* wiring.c and session_port.c */
uint64_t server_now(void *data);
uint64_t server_wall(void *data);
struct shards_port server_shards_port(struct server *server);
struct router_port server_router_port(struct server *server);
struct peers_callbacks server_peers_callbacks(struct server *server);
struct snapshot_callbacks server_snapshot_callbacks(struct server *server);
struct session_port server_session_port(struct server *server);

/* snapshot_claims.c: returns whether the peer may get a snapshot, and cancels less urgent ones. */
bool server_claim_snapshot(struct server *server, unsigned shard, uint64_t to, uint64_t now_ms);

/* isolation.c */
bool server_reaches_leader(void *data, unsigned shard);
void server_check_isolation(struct server *server, uint64_t now_ms);

/* iteration.c and periodic.c */
void server_end_iteration(struct server *server);
void server_on_tick(struct server *server);
/* Returns the delay until the next tick. */
uint64_t server_next_tick(const struct server *server);
