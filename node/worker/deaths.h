/* Counts the deaths of the process that one log entry has caused, across restarts.
 *
 * Applying an entry normally writes nothing here, so a kill or a power loss leaves no trace. A
 * *death note* (bad-entry-N.note) is written only when there is evidence against an entry: its
 * thread is crashing, or it is using up the memory. The next start adds the note to the shard's
 * durable *record* (bad-entry-N). */
#pragma once

#include "node/machine/codec/bad_entry.h"
#include "node/worker/jobs.h"

/* A replica halts instead of applying an entry that has caused this many deaths. */
enum { DEATHS_TO_HALT = 3 };

struct death_options {
    const char *dir;
    const char *root;      /* the prefix for /proc, which is "" except in tests */
    uint64_t max_memory;   /* 0 if unlimited */
    uint64_t memory_limit; /* beyond which the process dies */
    uint64_t environment;  /* a hash of the build and of both limits */
};
struct death_options death_options_detect(const char *dir, uint64_t max_memory);

struct death_record {
    struct bad_entry entry;
    struct bad_entry_project project;
    uint32_t deaths;
    uint64_t environment; /* of the latest death */
    /* If not 0, a discard has begun, and the replica must not serve a state before this index. */
    uint64_t recovery_index;
    struct discard_list discards;
};

/* Returns the record, which the caller frees, or NULL if there is none. Call it once per start. */
struct death_record *death_record_open(const struct death_options *options, unsigned shard);
enum error_code death_record_read(const char *dir, unsigned shard, struct death_record **record,
                                  struct error *error);
enum error_code death_record_save(const char *dir, unsigned shard,
                                  const struct death_record *record, struct error *error);
void death_record_remove(const char *dir, unsigned shard);
bool death_record_is_obsolete(const struct death_record *record, uint64_t applied_index);
/* An entry gets one more attempt with another build or memory limit, unless a discard has begun. */
bool death_record_halts(const struct death_record *record, uint64_t environment);

/* Writes the death notes of one shard. `options` is borrowed. */
struct death_watch *death_watch_new(const struct death_options *options, unsigned shard);
void death_watch_free(struct death_watch *watch);
/* The thread that runs a JOB_APPLY calls these around it. */
void death_watch_begin(struct death_watch *watch, const struct job *job);
void death_watch_end(struct death_watch *watch);
/* The out-of-memory killer gives no warning, so the note has to exist beforehand. The event loop
 * calls the first function on every tick while a job runs, and the second after each job. */
void death_watch_check_memory(struct death_watch *watch, uint64_t resident_bytes);
void death_watch_on_survived(struct death_watch *watch);
