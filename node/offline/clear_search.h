/* Finds a clear of a project in the archive, and the keys that clients have changed since.
 *
 * Only the state machine knows whether a logged operation had an effect, so the search applies the
 * entries and follows their change events. The exception is an operation that would have removed a
 * missing key. It has no event, but the key must not come back, so the search examines it.
 *
 * The caller has made such a deletion of a unique key, the *marker*. An archive that has the marker
 * belongs to the caller's cluster, and has every write that was acknowledged before. */
#pragma once

#include "base/key_set.h"
#include "node/offline/replay.h"

enum {
    CLEAR_SEARCH_TOLERANCE_MS = 60000, /* between a requested time and that of the clear */
    CLEAR_SEARCH_LISTED_MAX = 10
};
#define CLEAR_SEARCH_CHANGED_BYTES_MAX (1024 * MIB)

/* A clear that deleted keys. Those of the same millisecond count as one, because no time can tell
 * them apart. */
struct found_clear {
    uint64_t index; /* 0 if there is none */
    uint32_t operation;
    uint64_t wall_ms;
    unsigned databases; /* a bit mask */
};

/* The caller sets the first three members and zeroes the others. */
struct clear_search {
    struct slice project;
    struct slice marker;
    uint64_t near_ms; /* chooses the nearest clear to this wall time; 0 chooses the latest */

    uint64_t marker_ms; /* the cluster time of the marker, or 0 until it is found */
    uint64_t wall_ms;   /* of the last entry */
    struct found_clear chosen;
    bool has_too_many_changes;                   /* `changed` is incomplete */
    uint64_t n_clears;                           /* including the chosen one */
    uint64_t clears_ms[CLEAR_SEARCH_LISTED_MAX]; /* the wall times of the latest ones, in a ring */

    /* The remaining members are private. */
    struct key_set changed; /* each name is preceded by its database */
    struct buffer name;
    struct machine_events events;
    struct command_batch batch; /* the rest of the entry that is being applied */
    uint64_t index;
    uint32_t n_consumed; /* operations of that entry */
};

/* Both have the signature of replay_observer.apply, with a struct clear_search as `data`. The first
 * searches. The second replays up to the operation before the chosen clear. */
enum error_code clear_search_examine(void *data, struct machine *machine, unsigned shard,
                                     const struct machine_entry *entry, bool *is_last,
                                     struct error *error);
enum error_code clear_search_stop_before(void *data, struct machine *machine, unsigned shard,
                                         const struct machine_entry *entry, bool *is_last,
                                         struct error *error);

/* Whether a client has written or deleted the key since the chosen clear. */
bool clear_search_was_changed(struct clear_search *search, unsigned database, struct slice key);
/* Frees the results, after which the search can run again. */
void clear_search_reset(struct clear_search *search);
