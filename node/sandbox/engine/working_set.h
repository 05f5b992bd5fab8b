/* The rows that a batch uses. They are kept in a mirror, and fetched from the node when a command
 * looks them up.
 *
 * A round trip costs as much as a whole script, and job queues use several pages and undeclared
 * keys per script. Almost all of those are either missing or were last written by this process. A
 * lookup may therefore *guess* that the shard has what the mirror still has from earlier batches.
 * Each call site in a script guesses only while that has been reliable. The next round trip
 * compares all guesses with the shard's rows, and one is made before the batch ends. A wrong guess
 * discards the script that made it and all later ones, which the node sends again.
 *
 * A batch that overlaps the commit of the previous one comes without rows, and guesses its declared
 * keys too. Its first round trip waits until the previous batch is applied. A batch also comes
 * without rows if the node had no memory to keep them. */
#pragma once

#include "node/machine/mirror.h"
#include "node/sandbox/engine/key_forecast.h"
#include "node/sandbox/engine/port.h"
#include "node/sandbox/engine/row_table.h"

enum {
    WORKING_SET_SITES = 4096,
    WORKING_SET_BYTES = 256 << 20,      /* Commands fail once the mirror exceeds this size. */
    WORKING_SET_AHEAD_BYTES = 192 << 20 /* Beyond it, only needed rows are fetched. */
};

struct working_set {
    struct engine_port port;
    struct mirror *mirror;
    int16_t trust[WORKING_SET_SITES];

    /* The batch. */
    uint64_t time_ms;
    unsigned flags;            /* enum script_batch_flags */
    uint64_t index;            /* of its first read, or of the entry that it overlaps */
    struct slice unread_names; /* If it came without rows, the first miss fetches these too. */
    struct row_table table;
    struct batch_row *wanted;
    bool is_held;       /* See ROWS in node/scripts/messages.h. */
    unsigned n_guesses; /* that are not verified yet */
    uint32_t n_valid;   /* Scripts from this position on have seen wrong rows. */

    /* The script. */
    uint32_t script;
    struct batch_row *touched; /* its keys, in order of first use */
    struct batch_row **last_touched;
    unsigned n_touched;
    bool changes_collections;
    uint64_t scan_cursor; /* that its latest SCAN has returned */
    uint64_t n_scanned;   /* the sum of the counts that led to that cursor */
    struct key_forecast forecast;
    unsigned n_forecast;          /* keys that were fetched ahead */
    struct buffer forecast_pages; /* the NAMEs of the small leaves of the latest such keys */

    /* The command. */
    uint64_t site; /* 0 if it must not guess */
    enum command_kind kind;
    struct buffer deleted; /* the keys that a DELETE has removed, u32+ each */
    struct buffer needed;  /* the keys of a DELETE that may exist, u32+ each */
    bool is_peeking;       /* It runs for the forecast, and not for the script. */
    bool has_id_key;       /* One of its keys has `has_id`. */
    bool has_changed;
    unsigned page_misses;
};

void working_set_init(struct working_set *set, const struct engine_port *engine_port);
/* `names` and `rows` are those of the BATCH frame. */
void working_set_begin_batch(struct working_set *set, struct slice database, uint64_t time_ms,
                             unsigned flags, struct slice names, struct slice rows);
/* Forgets the batch. Returns true if it has also trimmed the mirror to free memory. */
bool working_set_end_batch(struct working_set *set);
void working_set_begin_script(struct working_set *set, uint32_t position);

/* Runs a command. `site` identifies its place in the script. A command that needs the true versions
 * of keys must have the site 0. */
void working_set_execute(struct working_set *set, const struct command *command, uint64_t site,
                         struct result *result);
/* Returns NULL if the batch has not used the key. */
struct batch_row *working_set_find(const struct working_set *set, struct slice key);
/* Compares the remaining guesses with the shard's rows. */
void working_set_verify(struct working_set *set);
/* Discards the current script, so that it runs again in another batch. */
void working_set_discard_script(struct working_set *set);

static inline bool working_set_is_valid(const struct working_set *set) {
    return set->script < set->n_valid;
}
