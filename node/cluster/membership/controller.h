/* The membership controller decides who should be a member of each shard. Pure.
 *
 * The root's members change only at an operator's request. Every other shard follows the root and
 * the placement map. A node leaves the root last, because that is where it learns of its removal.
 */
#pragma once

#include "node/cluster/membership/steps.h"
#include "node/cluster/view/marks.h"
#include "node/cluster/view/view.h"

struct membership_action {
    /* The leader first brings the marks up to date. If that needs a proposal, the step waits. */
    bool updates_marks;
    enum membership_step step;
    uint64_t node;
    uint64_t membership; /* for MEMBERSHIP_ADD; see marks.h */
    uint64_t successor;  /* for MEMBERSHIP_TRANSFER_LEADER; 0: the most up-to-date voter */
};

struct membership_action membership_decide(const struct cluster_view *view, unsigned shard);
/* Writes the address and marks that the member should have, and returns whether they differ from
 * its present ones. `map` is the placement map to store in the root, or NULL. */
bool membership_wanted_marks(const struct cluster_view *view, unsigned shard,
                             const struct placement *map, const struct view_member *member,
                             char address[MARKS_ADDRESS_SIZE]);
/* Validates an operator's request. `map` must be up to date; see placement_current(). */
enum error_code membership_check(const struct cluster_view *view, const struct placement *map,
                                 enum cluster_change kind, uint64_t node, struct error *error);
