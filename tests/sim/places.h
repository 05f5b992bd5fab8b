/* Clusters with `replicas`: what operators and bad luck do to where the shards are, and what must
 * hold of that. */
#pragma once

#include "tests/sim/kernel.h"

struct node;

void places_start(void);
/* What the nodes' files say now. */
unsigned places_replicas(void);
void places_set_replicas(unsigned replicas);
unsigned places_zone_of(const struct node *node);

/* A running node knows of a map. */
bool places_have_map(void);
/* All members are up and know the same map; every shard's voters are those that it names, as many
 * as there should be; and no node has anything of a shard that it is not to have. */
bool places_are_settled(void);
/* That, with the `replicas` of the files, in as many zones as can be, and nothing is left to move.
 * True as well where there is to be no map. */
bool places_are_done(void);

/* A node is drained or taken back, a node or a zone goes for longer than `repair_after`, or the
 * files get another `replicas`. */
void places_strike(void);

/* False: its removal would be refused, as all others are drained. */
bool places_let_go(const struct node *node);
/* An operator removes or replaces it. */
void places_on_sent_away(const struct node *node);
/* A change of the shard's members that leaves these voters (node n is bit n) is committed. */
void places_check_change(unsigned shard, uint64_t voters_before, uint64_t voters);
