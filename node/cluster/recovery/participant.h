/* Every node's part in a recovery: it answers surveys, and obeys only the coordinator with the
 * highest ballot. A restart forgets the ballot, which voids any order in flight. Event loop only.
 */
#pragma once

#include "node/backup/archive.h"
#include "node/cluster/recovery/messages.h"
#include "node/cluster/split/splitter.h"
#include "node/disk/disk.h"

struct participant;

struct participant *participant_new(struct local_node *local, struct shards *shards,
                                    struct registry *registry, const struct locator *locator,
                                    const struct archive *archive, struct splitter *splitter,
                                    struct fences *fences, const struct disk_monitor *disk);
void participant_free(struct participant *participant);
/* Call this on every tick. */
void participant_update(struct participant *participant, uint64_t now_ms);

/* Returns the inventory for mem_free(), or NULL if the survey has to be repeated. */
struct inventory *participant_answer(struct participant *participant, const struct survey *survey);
/* Handles PEER_MESSAGE_SURVEY. Returns false if the message is malformed. */
bool participant_receive(struct participant *participant, uint64_t from, struct slice header);
bool participant_has_data(const struct participant *participant);
/* Returns false while the scan of the logs continues. It ends before this node answers a survey. */
bool participant_scan_logs(struct participant *participant);
/* Whether a replica of this node has the feature level, or a scanned log entry enables it. */
bool participant_has_level(const struct participant *participant, unsigned level);
/* CLUSTER RECOVER PROJECTS. */
enum error_code participant_list_projects(struct participant *participant,
                                          const struct recover_request *request, struct buffer *out,
                                          struct error *error);
