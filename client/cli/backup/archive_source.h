/* Where `invoke-kv archive` gets committed entries from: any node that has the shard, since they
 * are the same everywhere. Nodes also keep what an archiver last reported, so that others know
 * whether one is at work. */
#pragma once

#include "backup/format/backup.h"
#include "base/error.h"
#include "base/limits.h"
#include "client/cli/cli.h"

enum {
    SOURCE_ADDRESS_SIZE = 300,
    SOURCE_FAILURE_SIZE = SOURCE_ADDRESS_SIZE + ERROR_MESSAGE_SIZE + 8
};

struct source {
    struct cli *cli;
    unsigned n_nodes;
    unsigned at;     /* the node that is asked first: to begin with the one that is named first */
    bool has_chosen; /* ... which was looked for */
    char nodes[LIMIT_NODES][SOURCE_ADDRESS_SIZE];
    uint64_t node_ids[LIMIT_NODES];
    char failure[SOURCE_FAILURE_SIZE]; /* of the newest call that returned false */
};

struct source_shard {
    unsigned node;       /* who tells this, and is read from */
    uint64_t first;      /* entry of the node's log */
    uint64_t commit;     /* last entry that it knows to be committed; 0: none, or no shard */
    uint64_t covered_ms; /* what was acknowledged before this cluster time is among them; 0: ? */
    uint64_t age_ms;     /* for so long others may have committed more */
    unsigned parent;     /* of one that came from a split, ... */
    uint64_t split;      /* ... and the entry there, behind which its own begin; else 0 */
};

struct source_state {
    char cluster[BACKUP_NAME_SIZE];
    uint64_t cluster_id;
    uint64_t writer;     /* who reported last, 0: nobody */
    uint64_t silence_ms; /* since then */
    uint64_t place;      /* where the archive is, see place_number(); 0: not known */
    bool checks_reports; /* the node rejects reports that omit a shard */
    unsigned n_shards;
    struct source_shard shards[LIMIT_SHARDS];
};

/* Learns the nodes' addresses. */
bool source_find_nodes(struct source *source);
/* The list of nodes is cached, so it can lack recently added ones. Returns true if `node` confirms
 * that the list has every node that it knows. */
bool source_confirm_nodes(struct source *source, unsigned node);
/* Of the node that is asked first; if that fails, of the quickest, which takes its place. */
bool source_ask(struct source *source, struct source_state *state);
/* Takes from other nodes what they tell of shards that are missing or old in `state`, or whose
 * entry next[shard] is gone: of each the best that there is. `next` NULL: any entries will do. The
 * node `without` is not asked, and nobody is waited for once all shards are found. Returns false if
 * a node that did not answer might have been a better source. */
bool source_complete(struct source *source, const uint64_t *next, unsigned without,
                     struct source_state *state);
/* Appends committed entries from `index` on, checked; *last is that of the last one. */
bool source_read(struct source *source, unsigned node, unsigned shard, uint64_t index,
                 struct buffer *entries, uint64_t *last);

struct source_report {
    uint64_t writer;
    uint64_t age_ms; /* since everything that was committed then is archived */
    uint64_t gaps;
    uint64_t place;
    unsigned n_shards;
    uint64_t archived[LIMIT_SHARDS];
};

/* Tells all nodes and does not wait: a node that misses it hears the next one. */
void source_tell(struct source *source, const struct source_report *report);
