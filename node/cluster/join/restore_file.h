/* The file `restore` in a data directory. `invoke-kvd restore` creates it, and the node records its
 * vote in it. The file stays afterwards, so that the node can give the result to a node that is
 * restored later. Its body, in the frame of os/whole_file.h:
 *
 *     provisional id u64, floor index u64, floor wall clock u64, vote 4 x u64, voter ids u32 each
 */
#pragma once

#include "node/cluster/join/restore_base.h"
#include "node/cluster/join/restore_vote.h"

struct restore_record {
    /* The cluster id until the base is chosen. It depends only on the backup and the configuration,
     * so it is the same on every node, and in every restore of that backup. */
    uint64_t provisional_id;
    struct restore_floor floor;
    struct restore_paxos poll; /* only the node's own vote and the voters' ids are stored */
};

/* Returns false if the body is malformed. */
bool restore_file_parse(struct reader *body, struct restore_record *record);
/* A missing file is ERROR_CORRUPT if `must_exist`, and otherwise gives a zeroed record. */
enum error_code restore_file_load(const char *dir, bool must_exist, struct restore_record *record,
                                  struct error *error);
/* Blocks until the record is durable. */
enum error_code restore_file_save(const char *dir, const struct restore_record *record,
                                  struct error *error);

/* The file `origin` says what the cluster was restored or recovered from. Nodes that join later do
 * not have it. Its body has the cluster id (u64), which may still be provisional, and the text of
 * backup/format/origin.h. */
enum error_code restore_origin_save(const char *dir, uint64_t cluster_id,
                                    const struct origin *origin, struct error *error);
/* The text is empty if the file is missing or unreadable, or describes another cluster. */
void restore_origin_load(const char *dir, uint64_t cluster_id, char text[ORIGIN_TEXT_SIZE]);

/* The empty file `restore-incomplete` exists while `invoke-kvd restore` fills the directory.
 * Without it, a node would take the remains of an interrupted restore for a new, empty cluster. */
enum error_code restore_mark_incomplete(const char *dir, struct error *error);
enum error_code restore_clear_incomplete(const char *dir, struct error *error);
/* Returns ERROR_INVALID if the file exists. */
enum error_code restore_check_complete(const char *dir, struct error *error);
