/* CLUSTER BACKUP: serves a shard's snapshot to `invoke-kv backup`. The snapshot consists of hard
 * links, so a slow download delays nothing else.
 *
 * One shard is exported at a time, and an abandoned export expires. Event loop only. The thread
 * pool computes checksums and reads one piece ahead; until a piece is ready, the reply is nil. */
#pragma once

#include "node/backup/archive.h"

struct exporter;

struct exporter *exporter_new(const struct local_node *local, struct shards *shards,
                              const struct locator *locator, struct ledger *ledger,
                              struct archive *archive);
enum error_code exporter_command(struct exporter *exporter, const struct backup_request *request,
                                 struct buffer *out, int version, struct error *error);
void exporter_update(struct exporter *exporter, uint64_t now_ms);
void exporter_close(struct exporter *exporter);
