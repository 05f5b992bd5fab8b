/* The origin of a restored or recovered cluster: the cluster that its data came from, and the point
 * at which it branched from that cluster's log. Data directories, CLUSTER MEMBERS and manifests
 * carry it as one line of text, with the ID in hexadecimal and one index for each of the parent's
 * shards:
 *
 *     PARENT_ID[+GRANDPARENT_ID...],RESTORED_MS,INDEX,INDEX...
 *
 * The earlier ancestors relate two histories even if the ones between them have no backups.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/limits.h"

/* A restored cluster numbers its log entries from the wall time of its first start, at this rate. A
 * cluster that was never restored stays below the minimum. See node/cluster/join/restore_base.h. */
enum { RESTORE_INDEXES_PER_MS = 1024 };
#define RESTORE_BASE_MIN (UINT64_C(1) << 40)

enum {
    ORIGIN_ANCESTORS_MAX = 16,
    ORIGIN_TEXT_SIZE = 21 * (ORIGIN_ANCESTORS_MAX + 1 + LIMIT_SHARDS)
};

struct origin {
    unsigned n_ancestors;                     /* at least 1 */
    uint64_t ancestors[ORIGIN_ANCESTORS_MAX]; /* cluster IDs, starting with the parent's */
    uint64_t restored_ms;                     /* the wall time of the restore */
    unsigned n_shards;
    uint64_t indexes[LIMIT_SHARDS]; /* the last entry that both clusters have; 0 beyond n_shards */
};

/* Sets the ancestors. `parent_origin` is the text of the parent's own origin, and may be empty. */
void origin_set_parent(struct origin *origin, uint64_t parent_id, const char *parent_origin);
void origin_format(const struct origin *origin, char text[ORIGIN_TEXT_SIZE]);
/* Returns false if the text is empty or malformed. */
bool origin_parse(const char *text, struct origin *origin);

/* A cursor of PROJECT LIST has no room for the ID of a restored cluster, so it carries a tag from 1
 * to this maximum. Random tags would collide too often, so a new cluster chooses an ID whose tag
 * none of its ancestors has. */
enum { ORIGIN_TAG_MAX = (1 << 13) - 1 };

static inline uint64_t origin_tag(uint64_t cluster_id) {
    return 1 + cluster_id % ORIGIN_TAG_MAX;
}

/* Whether an ancestor has the same tag as this ID. */
bool origin_shares_tag(const struct origin *origin, uint64_t cluster_id);
