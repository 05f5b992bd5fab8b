#include "client/cli/backup/backup_partial.h"

#include "backup/schedule.h"
#include "client/cli/cluster/gather.h"
#include "os/clock.h"

enum { REPORT_SIZE = 256 /* nodes truncate a much longer report, which would drop its tag */ };

bool partial_may_omit(const struct cluster_info *cluster, unsigned shard) {
    const struct node_info *leader = cluster_leader(cluster, shard);
    return leader == NULL || node_info_shard(leader, shard)->corrupt != 0;
}

bool partial_is_current(struct cli *cli, struct store *store, const struct backups *backups,
                        int64_t since_s, struct backup_manifest *manifest) {
    const struct backups_entry *newest = schedule_newest_partial(backups, clock_wall_s());
    if (newest == NULL || newest->begun_s < since_s ||
        backups_read_manifest(store, newest->path, manifest, NULL) != ERROR_NONE) {
        return false;
    }
    struct cluster_info cluster;
    bool is_current = cluster_gather(cli, &cluster) == EXIT_OK;
    for (unsigned i = 0; i < manifest->n_shards && is_current; i++) {
        is_current = backup_has_shard(manifest, i) || partial_may_omit(&cluster, i);
    }
    cluster_free(&cluster);
    return is_current;
}

int partial_fail(const struct cli *cli, int code, const struct backup_manifest *manifest) {
    uint64_t missing[LIMIT_SHARDS];
    char text[REPORT_SIZE];
    unsigned n = 0;
    for (unsigned i = 0; i < manifest->n_shards; i++) {
        if (!backup_has_shard(manifest, i)) {
            missing[n++] = i;
        }
    }
    const struct reason reason = {.code = REASON_BACKUP_PARTIAL, .shards = {missing, n, false}};
    reason_format(&reason, true, text, sizeof text);
    return cli_fail(cli, code, "%s", text);
}
