/* CLUSTER ARCHIVE: serves committed log entries to `invoke-kv archive`, and retains them until the
 * archiver reports them as stored. Entries that are not in memory are read in the background; until
 * then the reply is nil and the archiver asks again.
 *
 * Retention never makes the node refuse writes: it is abandoned first. Event loop only. */
#pragma once

#include "node/backup/ledger.h"
#include "node/cluster/state/locator.h"

struct archive;

struct archive *archive_new(const struct local_node *local, struct shards *shards,
                            const struct locator *locator, const struct disk_monitor *disk,
                            const struct router *router, struct ledger *ledger);
/* Starts retention if the cluster has an archive. All known shards must be open. */
void archive_open(struct archive *archive);
void archive_free(struct archive *archive);
void archive_add_child(struct archive *archive, unsigned child);
enum error_code archive_command(struct archive *archive, const struct archive_request *request,
                                struct buffer *out, int version, struct error *error);
/* Tells the shards what to retain. Call it often: clients can fill a small disk within a second. */
void archive_update(struct archive *archive);
/* Stops retention until an archiver reports again. */
void archive_stop_retention(struct archive *archive);
/* Whether an archiver has reported recently. */
bool archive_is_active(const struct archive *archive);
/* Whether the cluster has an archive and `archive_log` lets this node retain entries for it. */
bool archive_is_retaining(const struct archive *archive);
uint64_t archive_retained_bytes(const struct archive *archive);
/* Whether this node retains unarchived entries of the shard, so that its replica must stay. */
bool archive_needs_log(const struct archive *archive, unsigned shard);
void archive_fill_status(const struct archive *archive, struct status *to);
/* Appends the lines of log_ranges.h to this node's health report. */
void archive_write_report(const struct archive *archive, struct buffer *out);
void archive_on_peer_report(struct archive *archive, struct slice report);
/* The index that the archiver reported last, or 0. */
uint64_t archive_last_archived(const struct archive *archive, unsigned shard);
