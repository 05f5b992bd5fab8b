/* The server's state, which its own files share. What each of them does for the others stands in
 * cluster.h, places.h, splits.h, disk.h, backups.h and parts.h. */
#pragma once

#include <uv.h>

#include "base/prng.h"
#include "node/config/tls_files.h"
#include "node/connections/dispatch.h"
#include "node/connections/listener_uv.h"
#include "node/feed/feed.h"
#include "node/http/server/http.h"
#include "node/process/memory_ceiling.h"
#include "node/process/notify.h"
#include "node/process/release.h"
#include "node/replica/shard.h"
#include "node/replica/space.h"
#include "node/router/router.h"
#include "node/scripts/scripts.h"
#include "node/server/level_word.h"
#include "node/server/placement.h"
#include "node/server/restore_file.h"
#include "node/sessions/credentials.h"
#include "node/sessions/logins.h"
#include "node/sessions/requests.h"
#include "node/sessions/status.h"
#include "node/worker/workers_uv.h"
#include "raft/identity.h"
#include "raft/snapshot/snapshot_stream.h"
#include "raft/transport/peers.h"

enum {
    SERVER_TICK_MS = 20, /* deadlines, retries, expiry */
    SERVER_DIGESTS = 64  /* remembered per shard, to compare with the others' */
};

struct server_digests {
    struct job_digest own[SERVER_DIGESTS];   /* by (index / JOB_DIGEST_EVERY) modulo the size */
    struct job_digest other[SERVER_DIGESTS]; /* a leader's, for an index not applied here yet */
};

/* What is counted and remembered for operators alone: notices.c. */
struct server_notices {
    uint64_t leaders[LIMIT_SHARDS];   /* who led last, 0: nobody yet */
    uint64_t walked_ms[LIMIT_SHARDS]; /* when the newest walk through the projects began */
    bool walking[LIMIT_SHARDS];
    struct machine_top *tops[LIMIT_SHARDS]; /* result of the newest walk, NULL: none */
    uint64_t slow_said_ms;
    uint64_t slow_unsaid;   /* since then */
    uint64_t login_said_ms; /* the same for refused logins */
    uint64_t login_unsaid;
    uint64_t foreign_said_ms; /* and for clients of other protocols */
};

/* What an operator wants to become of the cluster, until it is done or given up. All nodes know it,
 * so that whoever leads a shard acts on it. */
struct server_change {
    enum cluster_change kind; /* CLUSTER_CHANGE_NONE: nothing is to be done */
    uint64_t node;
    uint64_t membership;  /* what is to end, see server_membership_of(); a later one is not meant */
    uint64_t incarnation; /* of its directory, as known here when the change began; 0: not known */
    uint64_t until_ms;
    struct shard_set out;     /* this node saw them without that voter */
    bool brings_in;           /* of CLUSTER_REPLACE: it is out of all shards, and comes back */
    uint64_t number;          /* of the newest change, which is told several times */
    uint64_t previous_number; /* of the change before, whose repeats may still be in flight */
    uint64_t given;           /* changes asked for at this node */

    /* The change that this node repeats to the others, CLUSTER_CHANGE_NONE: none. */
    enum cluster_change tells;
    uint64_t tells_node;
    uint64_t tells_membership;
    uint64_t tells_incarnation; /* of the directory that was lost, 0: not known here */
    bool tells_done;            /* what is repeated is that the node is out everywhere */
    uint64_t tells_until_ms;
    uint64_t told_ms;

    uint64_t balance_after_ms; /* leaderships stay where they are until then */
    uint64_t balance_until_ms; /* until then they are handed back whatever is configured */
    uint64_t said_ms;          /* when a step that cannot be taken was last logged */
    uint64_t dismissed_ms;     /* when server_dismiss() last sent something */
    uint64_t yields_until_ms;  /* another node said that this one is a member no more */
};

struct server_refusal {
    uint64_t at_ms;
    char reason[STATUS_REFUSAL_SIZE]; /* empty: none */
};

/* How another node is, for server/health.c. */
struct server_acquaintance {
    uint64_t node;
    uint64_t heard_ms;
    struct buffer report; /* its newest, empty: none; see info_write() */
    char console[STATUS_CONSOLE_SIZE];
    struct server_refusal refused; /* why this node refused it */
    struct server_refusal refuses; /* and it this node */
};

/* Another node, as it introduced itself. */
struct server_peer {
    uint64_t node;
    uint64_t cluster_id;
    uint64_t incarnation; /* of its data directory */
    uint32_t level;
    char release[PEER_RELEASE_SIZE];
};

/* Who belongs to the cluster, and what this node knows of them: join.c, members.c,
 * membership_changes.c, directories.c. */
struct server_members {
    struct known_peers known_peers;
    bool accepted[LIMIT_NODES]; /* by position in config->nodes */
    struct log_request bootstrap;
    bool bootstrapping;
    uint64_t founding_said_ms;         /* when founders that differ were last logged */
    uint64_t refused_said_ms;          /* when a refused peer was last logged */
    char refusal[STATUS_REFUSAL_SIZE]; /* what a peer said when it refused this node, or empty */
    struct server_change change;
    struct server_peer seen[LIMIT_NODES]; /* what other nodes said of themselves */
    unsigned n_seen;
    uint64_t leading_since_ms[LIMIT_SHARDS];
    uint64_t voter_asked_ms[LIMIT_SHARDS]; /* one last needed a snapshot then */
};

/* The first start after a restore: restore.c. */
struct server_restore {
    struct restore_record record;
    struct restore_vote saved; /* the node's own vote as it is on disk */
    unsigned n_rebasing;       /* jobs in flight */
};

/* What a shard's leader last told of it: leaders.c. */
struct server_lead {
    uint64_t leader; /* 0: it leads no more */
    uint64_t term;   /* 0: nobody has told */
    uint64_t commit; /* an entry of that term */
    uint64_t heard_ms;
    uint64_t successor_until_ms; /* the leader has resigned, and a successor is due by then */
    uint64_t bytes;
    uint64_t operations; /* that it has taken since its start */
    double load;         /* these a second, over minutes */
    bool is_changing;
    unsigned n_members;
    struct {
        uint32_t id;
        bool votes;
    } members[LIMIT_NODES];
};

/* ... and a node of itself. */
struct server_wish {
    uint64_t node;
    uint64_t heard_ms;
    unsigned replicas;
    uint64_t free_bytes;
    char zone[CONFIG_NAME_SIZE];
};

/* Where the shards are: map.c, leaders.c, replicas.c. */
struct server_places {
    bool is_placed;            /* shard 0 has a map: not every node has every shard */
    struct placement map;      /* as of the last server_read_map() */
    struct placement next;     /* see server_next_map() */
    struct shard_set far;      /* see server_is_far() */
    struct server_lead *leads; /* of each shard */
    struct server_wish wishes[LIMIT_NODES];
    uint64_t told[LIMIT_SHARDS]; /* changes when there is something new to tell of one led here */
    bool has_news;
};

/* The change feed of a shard, between a node without a replica and one with: far_feed.c. */
struct server_far_feed {
    uint64_t replica_index; /* this node's own replica has applied so much */

    /* Following. */
    bool is_following;
    bool is_current;          /* an answer has come */
    struct list_node waiting; /* operations, for that */
    uint64_t wanted_ms;       /* there were subscribers then */
    uint64_t question;        /* number of the newest */
    uint64_t asked_ms;
    uint64_t progress_ms; /* it was not behind then, or got on */
    unsigned skip;        /* see router_replica() */

    /* Being followed. */
    unsigned n_askers;
    struct feed_asker {
        uint64_t node;
        uint64_t question;
        uint64_t after;
        uint64_t asked_ms;
    } askers[LIMIT_NODES];
};

/* What the nodes tell each other of how they are: health.c. */
struct server_health {
    struct server_acquaintance acquaintances[LIMIT_NODES];
    uint64_t told_ms;       /* 0: there is something new to tell */
    uint64_t calm_until_ms; /* news wait until then */
    struct pace pace;
    uint64_t paced_ms;
};

/* How full this node's disk is: room.c, notices.c. */
struct server_disk {
    bool low; /* for one of the shards at least */
    bool shard_low[LIMIT_SHARDS];
    uint64_t total;
    bool full;             /* down to what was accepted needs: followers take no entries */
    uint64_t left;         /* of `free`, when what was accepted is written */
    bool is_short_of_room; /* files are to give back what they do not need */
    uint64_t free;
    struct space space;
};

/* Blocks that are held for a full disk: reserve.c. */
struct server_reserve {
    bool is_held;
    bool is_lent;
    unsigned lent_to; /* shard that receives a snapshot into them */
    bool is_busy;     /* `work` is in flight, and the thread pool owns the fields below */
    uint64_t again_ms;
    uv_work_t work;
    uint64_t size;
    char path[CONFIG_PATH_SIZE + 16];
};

/* A piece of the log that is read from the disk for the archive. */
struct archive_piece {
    unsigned shard;
    uint64_t first; /* 0: none */
    bool is_reading;
    uint64_t since_ms; /* it is there */
    enum error_code code;
    struct buffer bytes;
};

/* What the archiver last reported, and what it reads: archive.c. */
struct server_archive {
    uint64_t writer;      /* who reported last, 0: nobody */
    uint64_t writer_gaps; /* as it counts them */
    uint64_t gaps;        /* of all that reported */
    uint64_t reported_ms;
    uint64_t whole_ms; /* what was committed by then is archived */
    uint64_t archived[LIMIT_SHARDS];
    struct archive_piece piece;

    /* The log waits for it. */
    bool is_on;                  /* somebody has archived, perhaps before the last start */
    uint64_t place;              /* ... to where, as the archiver tells; 0: not known */
    bool learns_from_peers;      /* see server_hear_archive() */
    bool gave_way[LIMIT_SHARDS]; /* these do not wait any more: entries are gone unarchived */
    uint64_t waiting_bytes;
};

/* When the newest feature level is to be used: level.c. */
struct server_level {
    struct level_word word;
    uint64_t counted_ms; /* `word.known_ms` is as of this time */
    uint64_t saved_ms;   /* the file has this `known_ms` */
    uint64_t ordered_until_ms;
    uint64_t bootstrap_until_ms;
    bool was_bootstrapping; /* at the previous tick */
    unsigned said;          /* the level that was last logged */
    bool is_writing;        /* `work` is under way, and what is below belongs to the thread pool */
    uv_work_t work;
    struct level_word written;
    enum error_code code;
    struct error error;
};

enum { BACKUP_TROUBLES = 32, BACKUP_HOST_SIZE = 64, BACKUP_REASON_SIZE = 280 };

/* Why backups or the archive fail on a host: backup_troubles.c. */
struct backup_trouble {
    enum backup_task task;
    uint64_t told_ms;
    char host[BACKUP_HOST_SIZE];
    char reason[BACKUP_REASON_SIZE];
};

struct server_backup_troubles {
    unsigned n;
    struct backup_trouble list[BACKUP_TROUBLES];
};

enum { SERVER_DUE_BLOCK = 32 };

/* When each group is due for its next tick, and the first of each block of them: iteration.c. */
struct server_dues {
    uint64_t block_ms[LIMIT_SHARDS / SERVER_DUE_BLOCK];
    uint64_t group_ms[LIMIT_SHARDS];
};

struct server;

/* A command that the server itself gives a shard: see server_ask(). */
struct server_question {
    struct op op;
    bool is_open;
    void (*done)(struct server *server, unsigned shard, const struct result *result); /* or NULL */
};

/* splits.c, split_policy.c */
struct server_splits {
    struct shard_set unborn;           /* children whose state is to be looked for */
    uint64_t changed_ms[LIMIT_SHARDS]; /* when this node learnt of the last split of each */
    unsigned planned;                  /* the child that it knows to be planned ... */
    uint64_t planned_ms;               /* ... since then */
    struct server_question note;
    unsigned n_fed; /* shards whose change feed is their own: see server_hand_over_feeds() */

    struct server_question plan;
    unsigned considered;      /* the shard that this is about */
    enum split_weight weight; /* and what it has too much of */
    uint64_t rests_since_ms[LIMIT_SHARDS];
    uint64_t led[LIMIT_SHARDS]; /* router_led() ... */
    uint64_t led_ms;            /* ... as of then */
    unsigned busiest;
    uint64_t busiest_since_ms;
};

struct history_note;

struct server {
    uv_loop_t *loop;
    struct config *config; /* `node` lines change with server_reload() */
    uint64_t started_ms;

    int lock_fd;
    struct identity identity;
    struct server_members members;
    struct server_restore restore;
    struct server_places places;
    struct slot_map slots; /* what this node knows of splits */
    unsigned n_shards;     /* of the founding, and from these */
    struct server_splits splits;
    struct server_level level;
    struct server_health health;
    struct server_disk disk;
    struct server_reserve reserve;
    struct prng prng; /* seeds of the groups */
    struct log *log;
    struct workers *workers;
    struct group *groups[LIMIT_SHARDS];
    struct shard_set stirred_groups;
    struct server_dues dues;
    struct shard *shards; /* what is large has room for LIMIT_SHARDS, untouched behind n_shards */
    struct shard_set present; /* not far, or something of them is here: these have ticks */
    struct shard_set shards_with_events;
    struct shard_replay replay;
    struct server_digests *digests;
    char *db_paths[LIMIT_SHARDS];
    struct row_budget rows_budget;
    struct row_budget filters_budget;
    struct file_cache *file_cache;
    struct peers *peers;
    struct snapshot_streams *streams;
    struct router *router;
    struct sandboxes *sandboxes;
    struct scripts *scripts;
    struct feed *feed;
    struct server_far_feed *far_feeds;
    struct credentials credentials;
    struct logins *logins;
    struct tls_files tls;
    struct session_host sessions;
    struct project_limits *projects; /* NULL: without limits */
    struct memory_ceiling memory;
    int memory_file; /* tells the resident size; -1: there is none */
    uint64_t memory_trimmed_ms;
    uint64_t busy_seen; /* refusals of the router that are counted among the bounds */
    uint64_t pressed_seen;
    struct listener *listener;
    struct http *http;

    uv_prepare_t prepare;
    uv_check_t check;
    uv_timer_t wake; /* ends the poll phase when a Raft timer is due */
    uv_timer_t tick;
    unsigned open_handles; /* these four, and work that was begun */
    bool is_idle;          /* as of the last tick */
    uint64_t activity;     /* grows or shrinks with what clients and other nodes send */
    uint64_t heard_ms;     /* see group_heard_until() */
    uint64_t last_period_ms;

    bool started; /* it belongs to the cluster */

    struct server_notices notices;
    struct status status; /* as of the newest server_status() */
    struct notify notify;
    struct history *history;
    struct history_note *history_note; /* what is being written of it, see history.c */
    uint64_t history_saved_ms;
    uint64_t load_told_ms;   /* see load.c */
    bool history_has_failed; /* it could not be written the last time */

    struct backup *backup; /* NULL: none is under way */
    struct proved_backup {
        uint64_t told_s; /* when it was first told of backups; 0: never */
        uint64_t begun_s;
        uint64_t size;
        uint64_t duration_ms;
    } proved_backup;
    struct backup_plan {
        uint64_t newest_s; /* the newest whole one was begun then, proved or not; 0: not known */
        uint64_t next_s;   /* when one is due; 0: not known */
    } backup_plan;         /* as told since the start */
    struct proved_note *proved_note; /* the file of it that is being written, see backup_proved.c */
    struct server_backup_troubles backup_troubles;
    struct server_archive archive;

    bool stopping;
    uint64_t stop_deadline_ms;
    bool closing;
};

uint64_t server_now(void *data);  /* monotonic ms */
uint64_t server_wall(void *data); /* ms since the Unix epoch */

/* Of a shard, whether there is one or not; mem_free() it. */
char *server_database_path(const struct server *server, unsigned shard);

/* Ends its parts, once the stop has had its time. */
void server_close(struct server *server);
/* One of `open_handles` is closed; the last one frees the server. */
void server_release(struct server *server);
