/* Log recovery at startup. It replays the segments into the index, finds the write position, and
 * distinguishes a torn tail from corruption. raft/README.md explains the rules. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/error.h"
#include "raft/log/log_files.h"
#include "raft/log/log_format.h"
#include "raft/log/log_writer.h"

enum { LOG_SPARES_MAX = 6 };

struct log_segment_file {
    uint32_t number;
    int file;
    uint64_t size;
};

struct log_recovery {
    struct log_segment_file *segments; /* oldest first; the last one contains the tail */
    unsigned n_segments;
    struct log_tail tail;
    struct log_spare spares[LOG_SPARES_MAX];
    unsigned n_spares;
    uint32_t next_spare; /* number for the name of the next spare */
};

/* Replays the log in files->dir into the empty `index`, or creates the log. On success, the caller
 * owns the files in `recovery` and must call log_recovery_free(). On failure, no file stays open,
 * and `index` may only be freed. */
enum error_code log_recover(const struct log_files *files, bool must_exist, struct log_index *index,
                            struct log_recovery *recovery, struct error *error);
/* Frees the array of segments. Unless `closes_files`, the caller has taken the descriptors. */
void log_recovery_free(struct log_recovery *recovery, bool closes_files);

/* Where the replay of a segment stopped. */
struct log_replay_end {
    uint64_t offset;   /* end of the last complete batch */
    uint64_t last;     /* start of that batch, or `offset` if there is none */
    uint64_t sequence; /* sequence number of the next batch */
    bool sealed;       /* no batch, or the last one is a seal */
};

/* Replays all complete batches of a segment that has already been added to the index. The segment's
 * state record initializes the index if `oldest` is set, and must match it otherwise. Fails with
 * ERROR_CORRUPT if intact records contradict each other. Does no I/O. */
enum error_code log_replay_segment(struct log_index *index, const struct log_segment_header *header,
                                   struct slice segment, bool oldest, struct log_replay_end *end,
                                   struct error *error);
