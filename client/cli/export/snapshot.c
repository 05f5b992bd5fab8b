#include "client/cli/export/snapshot.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#include "base/number.h"
#include "client/cli/backup/backup_target.h"
#include "client/cli/backup/server_tool.h"
#include "client/cli/read_file.h"
#include "os/clock.h"

struct snapshot {
    struct cli *cli;
    struct exporter *exporter;
    const char *prefix;
    uint64_t database;
    uint64_t taken_ms; /* the wall time to which its TTLs refer */
};

static ssize_t read_pipe(void *file, void *buffer, size_t size) {
    return file_read(*(const int *)file, buffer, size);
}

static int export_entry(const struct snapshot *snapshot, struct entry *entry) {
    if ((snapshot->prefix != NULL && !slice_has_prefix(entry->key, snapshot->prefix)) ||
        (snapshot->cli->has_database && entry->database != snapshot->database)) {
        return EXIT_OK;
    }
    int64_t age_ms = (int64_t)(clock_wall_ms() - snapshot->taken_ms);
    if (entry->ttl_ms > 0 && age_ms > 0) {
        entry->ttl_ms = entry->ttl_ms > age_ms ? entry->ttl_ms - age_ms : 1;
    }
    entry->database = snapshot->cli->has_database ? 0 : entry->database;
    return exporter_add_entry(snapshot->exporter, entry);
}

static int export_lines(const struct snapshot *snapshot, int file) {
    struct entries entries;
    struct entry entry;
    struct error error = {0};
    int code = EXIT_OK;
    entries_init(&entries, ENTRIES_LINES, read_pipe, &file);
    for (bool found = true; found && code == EXIT_OK;) {
        enum error_code result = entries_next(&entries, &entry, &found, &error);
        if (cli_interrupted) {
            code = cli_fail(snapshot->cli, EXIT_INTERRUPTED, "interrupted");
        } else if (result != ERROR_NONE) {
            code = cli_fail(snapshot->cli, EXIT_LOCAL_ERROR, "cannot read the snapshot: %s",
                            error.message);
        } else if (found) {
            code = export_entry(snapshot, &entry);
        }
    }
    entries_free(&entries);
    return code;
}

static int read_backup(const struct snapshot *snapshot, const struct arguments *arguments,
                       char *dir) {
    char *words[] = {
        NULL, "restore", dir, "--project", (char *)ikv_project_name(snapshot->cli->project), NULL};
    int ends[2];
    pid_t child = -1;
    if (pipe2(ends, O_CLOEXEC) != 0) {
        return cli_fail(snapshot->cli, EXIT_LOCAL_ERROR, "cannot create a pipe: %s",
                        strerror(errno));
    }
    int code = server_tool_start(snapshot->cli, arguments, words, ends[1], &child);
    close(ends[1]);
    code = code == EXIT_OK ? export_lines(snapshot, ends[0]) : code;
    close(ends[0]);
    int ended = child > 0 ? server_tool_wait(child) : EXIT_OK;
    return code == EXIT_OK ? ended : code;
}

int snapshot_export(struct cli *cli, const struct arguments *arguments, struct exporter *exporter) {
    struct snapshot snapshot = {
        .cli = cli, .exporter = exporter, .prefix = argument_option(arguments, "prefix")};
    const struct fetch_options options = {.progress = argument_option(arguments, "progress"),
                                          .reserve = SCRATCH_RESERVE,
                                          .project = ikv_project_name(cli->project)};
    struct scratch scratch;
    if (cli->has_database) {
        (void)number_parse_range(slice_of(argument_option(arguments, "db")), 0, LIMIT_DATABASES - 1,
                                 &snapshot.database);
    }
    int code = scratch_open(cli, NULL, &scratch);
    if (code != EXIT_OK) {
        return code;
    }
    struct backup_manifest *manifest = mem_zalloc(1, sizeof *manifest);
    code = fetch_backup(cli, scratch.path, &options, manifest);
    for (unsigned i = 0; i < manifest->n_shards; i++) {
        snapshot.taken_ms = backup_has_shard(manifest, i) ? backup_wall_ms(&manifest->shards[i])
                                                          : snapshot.taken_ms;
    }
    code = code == EXIT_OK ? read_backup(&snapshot, arguments, scratch.path) : code;
    mem_free(manifest);
    scratch_close(&scratch);
    return code;
}
