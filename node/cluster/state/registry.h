/* What this node knows about the other nodes: their connections, handshakes and reports, and which
 * data directory each id stands for.
 *
 * A node that lost its disk may have cast a vote or stored an acknowledged write, so it must never
 * act under its old identity. From feature level 2 on, each group's configuration records its
 * members' data directories. For members without such a record, the node relies on the directories
 * that it remembers (raft/identity.h). Event loop only. */
#pragma once

#include "node/cluster/view/marks.h"
#include "node/cluster/view/view.h"
#include "node/local/shards.h"
#include "node/metrics/status.h"

struct registry;
struct node_info;

enum presence { ABSENT, STANDBY, VOTER };

struct peer_refusal {
    uint64_t at_ms;
    char reason[STATUS_REFUSAL_SIZE]; /* empty: none */
};

/* How current a peer's mirror of this node's subscriptions is; see subscriber_sync.h. */
struct mirror_progress {
    uint64_t epoch; /* of the link that carries the changes */
    bool has_gap;   /* The link's queue has refused a message. */
    uint64_t acknowledged;
    uint64_t sent_ms;
    uint64_t silent_since_ms; /* 0 unless the peer owes an acknowledgment */
};

struct peer_record {
    uint64_t id;
    bool has_handshake;
    bool was_connected; /* it has accepted a connection from this node */
    struct peer_identity handshake;
    struct node_settings settings;
    uint64_t heard_ms;        /* the time of its latest report, or else the start of this process */
    struct buffer report;     /* empty while it is disconnected */
    struct node_info *parsed; /* caches the result of registry_report() */
    struct upgrade_timer timer; /* from the report */
    char console[STATUS_CONSOLE_SIZE];
    uint64_t census_asked_ms;    /* since when it owes an answer to a PUBSUB query, or 0 */
    uint64_t refused_directory;  /* see struct view_node */
    struct peer_refusal refused; /* why this node refused the peer */
    struct peer_refusal refuses; /* why the peer refused this node */
    struct mirror_progress mirror;
};

struct registry *registry_new(const struct local_node *local, struct shards *shards);
enum error_code registry_load(struct registry *registry, struct error *error);
void registry_free(struct registry *registry);
/* Returns an empty record for an unknown node. */
const struct peer_record *registry_get(const struct registry *registry, uint64_t node);
/* Returns the node's record, and creates it if necessary. */
struct peer_record *registry_get_or_create(struct registry *registry, uint64_t node);
/* Replaces the peer's health report, which may be empty. */
void peer_record_set_report(struct peer_record *peer, struct slice report);
/* Returns the recent health report of a connected peer, or NULL. Valid until the next report. */
const struct node_info *registry_report(struct registry *registry, uint64_t node);
/* Whether a peer has connected so recently that its first report can still be in transit. */
bool registry_awaits_report(const struct registry *registry, uint64_t node);
/* Applies a changed node list. */
void registry_reload(struct registry *registry);
void peer_refusal_set(struct peer_refusal *refusal, const char *reason);
/* Whether the refusal is still being repeated, which shows that both nodes are running. */
bool peer_refusal_is_current(const struct peer_refusal *refusal, uint64_t now_ms);

/* Sets the transport, which is NULL again once it is closed. */
void registry_attach(struct registry *registry, struct peers *peers);
struct peers *registry_peers(const struct registry *registry);
/* Fills in the addresses of all other nodes, and returns their number. */
unsigned registry_addresses(const struct config *config, struct peer_address *addresses);
bool registry_is_connected(const struct registry *registry, uint64_t node);
/* Sends a message that may be lost, and frees `header`. */
void registry_send(const struct registry *registry, uint64_t to, uint8_t type,
                   struct buffer *header);
/* Skips the nodes whose release does not support feature level `level`. */
void registry_broadcast(const struct registry *registry, unsigned level,
                        enum peer_priority priority, uint8_t type, struct slice header);
/* Asks for this node's health report to be sent early, because something in it has changed. */
void registry_request_report(struct registry *registry);
bool registry_take_report_request(struct registry *registry);

/* The durable memory of the other nodes' data directories. */
struct known_peers *registry_directories(struct registry *registry);
/* False if the node's present data directory is not the one that is a member of the shard. */
bool registry_recognizes(const struct registry *registry, unsigned shard, uint64_t node);
/* Whether a Raft message may be received, or sent. */
bool registry_may_receive(const struct registry *registry, uint64_t from,
                          const struct peer_message *message);
bool registry_may_send(const struct registry *registry, uint64_t to,
                       const struct peer_message *message);
/* For a node that is not a member, the configuration file decides. */
bool registry_is_reader(const struct registry *registry, uint64_t id);

enum presence member_presence(const struct group *group, uint64_t id);
/* All marks are zero for a node that is not a member. */
struct marks member_marks(const struct group *group, uint64_t id);
