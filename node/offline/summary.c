#include "node/offline/summary.h"

#include "backup/backups.h"
#include "base/plural.h"
#include "node/offline/until.h"

/* restore.yml finds this line by its first word. */
void summary_print(FILE *to, const struct backup_manifest *manifest, const char *project,
                   uint64_t reached_ms, uint64_t n_keys) {
    char history[BACKUPS_CLUSTER_DIR_SIZE];
    char reached[UNTIL_TEXT_SIZE];
    backups_cluster_dir_name(manifest, history);
    until_format(reached, reached_ms);
    fputs("source: ", to);
    if (project != NULL) {
        fprintf(to, "project %s of ", project);
    }
    fprintf(to, "cluster %s as of %s, with %s\n", history,
            reached_ms != 0 ? reached : manifest->created, COUNTED(n_keys, "key"));
}
