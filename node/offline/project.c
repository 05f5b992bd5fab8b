#include "node/offline/project.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/mem.h"
#include "base/number.h"
#include "base/redact.h"
#include "formats/transfer/export.h"
#include "node/http/api/session_runner.h"
#include "node/machine/codec/limits.h"
#include "node/machine/codec/project_name.h"
#include "node/machine/machine.h"
#include "node/offline/offline.h"
#include "node/offline/replay.h"
#include "node/offline/shard_check.h"
#include "node/offline/summary.h"
#include "node/offline/until.h"
#include "node/process/release.h"
#include "protocol/project_settings.h"
#include "protocol/slot.h"

enum { SCAN_KEYS = 200 };

/* Runs the reads of the exporter directly on the restored state machine. */
struct exporting {
    struct runner runner;
    struct project_export *export;
    struct machine *machine;
    struct slice project;
    struct error *error;
    enum error_code code;
    struct buffer pending; /* the replies to the commands added so far, in RESP */
    struct buffer replies; /* those of the last exec() */
    struct slice unread;
};

static enum error_code read_one(struct exporting *exporting, enum command_kind kind,
                                const struct slice *args, uint32_t n_args, struct result *result,
                                struct error *error) {
    struct buffer bytes = {0};
    uint8_t name[PROJECT_NAME_MAX];
    struct command command = {
        .kind = kind,
        .token = COMMAND_TOKEN_SERVICE,
        .project = project_of_database(exporting->project, exporting->runner.database, name)};
    unsigned n_done;
    command_encode(&bytes, &command, args, n_args);
    enum error_code code = command_decode(buffer_slice(&bytes), &command, error);
    code = code == ERROR_NONE
               ? machine_read(exporting->machine, &command, 1, result, &n_done, error)
               : code;
    buffer_free(&bytes);
    if (code == ERROR_NONE && result->kind == RESULT_ERROR) {
        code = error_set(error, result->code, "%.*s", (int)result->data.size,
                         (const char *)result->data.data);
        result_free(result);
    }
    return code;
}

/* Appends the reply to a read in RESP, or sets exporting->code. */
static void read_reply(struct exporting *exporting, enum command_kind kind,
                       const struct slice args[3], struct buffer *out) {
    struct result result = {0};
    if (exporting->code == ERROR_NONE) {
        exporting->code = read_one(exporting, kind, args, 3, &result, exporting->error);
    }
    if (exporting->code == ERROR_NONE) {
        struct result_view view = result_view_of(&result);
        render_result(out, &view, 2);
    }
    result_free(&result);
}

/* --- the exporter's callbacks ----------------------------------------------------------------- */

/* With has_collections, the exporter sends only ELEMENTS key COUNT count [FROM cursor]. */
static void add_command(struct runner *runner, size_t argc, const struct slice *argv) {
    struct exporting *exporting = (struct exporting *)runner;
    ASSERT(slice_equal(argv[0], slice_of("ELEMENTS")));
    const struct slice args[] = {argv[1], argc > 4 ? argv[5] : slice_of(""),
                                 SLICE_U64(LIMIT_PAGE_ELEMENTS)};
    read_reply(exporting, COMMAND_ELEMENTS, args, &exporting->pending);
}

static int exec_commands(struct runner *runner) {
    struct exporting *exporting = (struct exporting *)runner;
    buffer_free(&exporting->replies);
    exporting->replies = exporting->pending;
    exporting->pending = (struct buffer){0};
    exporting->unread = buffer_slice(&exporting->replies);
    return (int)exporting->code;
}

static struct runner_result next_result(struct runner *runner) {
    return session_runner_parse(&((struct exporting *)runner)->unread);
}

static int write_output(void *error, struct slice bytes) {
    bool is_written =
        fwrite(bytes.data, 1, bytes.size, stdout) == bytes.size && fflush(stdout) == 0;
    return is_written ? 0
                      : (int)error_set_errno(error, errno,
                                             "cannot write the project's keys to standard output");
}

static int fail_export(void *error, bool is_reply, struct slice message) {
    (void)is_reply;
    return (int)error_set(error, ERROR_GENERIC, "%.*s", (int)message.size,
                          (const char *)message.data);
}

/* --- keys ------------------------------------------------------------------------------------- */

/* SCAN answers [cursor, [key, ...]]. Each key is read alone, which bounds the memory. */
static int put_page(const struct project_export *export, struct exporter *exporter,
                    struct slice page, uint64_t *cursor) {
    (void)reply_next(&page);
    bool has_cursor = number_parse_range(reply_next(&page).text, 0, INT64_MAX, cursor);
    ASSERT(has_cursor);
    int code = 0;
    for (int64_t n = reply_next(&page).integer; n > 0 && code == 0; n--) {
        struct slice key = reply_next(&page).text;
        if (export->selects == NULL ||
            export->selects(export->data, exporter->runner->database, key)) {
            code = exporter_add(exporter, key, 0);
            code = code == 0 ? exporter_flush(exporter) : code;
        }
    }
    return code;
}

static int put_database(struct exporting *exporting, struct exporter *exporter) {
    uint64_t cursor = 0;
    int code;
    do {
        struct buffer page = {0};
        const struct slice args[] = {SLICE_U64(cursor), SLICE_U64(SCAN_KEYS), slice_of("*")};
        read_reply(exporting, COMMAND_SCAN, args, &page);
        code = exporting->code == ERROR_NONE
                   ? put_page(exporting->export, exporter, buffer_slice(&page), &cursor)
                   : (int)exporting->code;
        buffer_free(&page);
    } while (code == 0 && cursor != 0);
    return code;
}

static enum error_code check_project(struct exporting *exporting, struct error *error) {
    struct result info = {0};
    enum error_code code = read_one(exporting, COMMAND_PROJECT_INFO, NULL, 0, &info, error);
    if (code == ERROR_NONE && info.kind == RESULT_NIL) {
        code = error_set(error, ERROR_NOPROJECT,
                         "there was no project %.*s at that time: choose another time with --until",
                         (int)exporting->project.size, (const char *)exporting->project.data);
    }
    result_free(&info);
    return code;
}

/* A restored cache would refuse writes at its quota if it lost its policy. */
static enum error_code put_header(struct exporting *exporting, struct exporter *exporter) {
    struct result limits = {0};
    struct buffer policies = {0};
    enum error_code code = ERROR_NONE;
    if (machine_state(exporting->machine).level >= MACHINE_LEVEL_6) {
        code = read_one(exporting, COMMAND_PROJECT_LIMITS, NULL, 0, &limits, exporting->error);
    }
    if (code == ERROR_NONE && limits.kind == RESULT_INTEGERS) {
        struct buffer record = limits_decode(buffer_slice(&limits.data));
        setting_format(&project_settings[PROJECT_SETTING_EVICTION], buffer_slice(&record),
                       &policies);
        buffer_free(&record);
    }
    if (policies.size > 0) {
        entries_write_policy_header(&exporter->out, buffer_slice(&policies));
    } else {
        exporter_begin(exporter);
    }
    buffer_free(&policies);
    result_free(&limits);
    return code;
}

static enum error_code put_keys(struct exporting *exporting, struct error *error) {
    static const struct exporter_callbacks callbacks = {.write = write_output, .fail = fail_export};
    struct exporter exporter = {.runner = &exporting->runner,
                                .callbacks = &callbacks,
                                .data = error,
                                .format = ENTRIES_LINES,
                                .has_collections = true};
    int code = (int)put_header(exporting, &exporter);
    for (unsigned database = 0; database < LIMIT_DATABASES && code == 0; database++) {
        exporting->runner.database = database;
        code = put_database(exporting, &exporter);
    }
    code = code == 0 ? exporter_finish(&exporter) : code;
    exporting->export->n_keys = exporter.n_keys;
    exporter_free(&exporter);
    return (enum error_code)code;
}

enum error_code project_export(const char *dir, const struct source *source, unsigned shard,
                               struct project_export *export, struct error *error) {
    char path[PATH_MAX];
    struct exporting exporting = {
        .runner = {.add = add_command, .exec = exec_commands, .next = next_result},
        .export = export,
        .project = slice_of(export->project),
        .error = error};
    snprintf(path, sizeof path, "%s/%s", dir, source->manifest.shards[shard].file);
    struct machine_options options = {.path = path,
                                      .cluster = source->manifest.cluster,
                                      .shard = shard,
                                      .filter_bytes = 16 * MIB,
                                      .level_max = release_level()};
    enum error_code code = machine_open_to_read(&exporting.machine, &options, error);
    if (code == ERROR_NONE) {
        code = machine_return_receipts(exporting.machine, exporting.project, error);
        machine_set_read_time(exporting.machine, export->time_ms);
        code = code == ERROR_NONE ? check_project(&exporting, error) : code;
        code = code == ERROR_NONE ? put_keys(&exporting, error) : code;
        machine_abandon(exporting.machine);
    }
    buffer_free(&exporting.replies);
    return code;
}

/* --- the command ------------------------------------------------------------------------------ */

enum error_code project_make_scratch(char dir[PROJECT_SCRATCH_SIZE], struct error *error) {
    const char *temporary = getenv("TMPDIR");
    snprintf(dir, PROJECT_SCRATCH_SIZE, "%s/invoke-kv-XXXXXX",
             temporary != NULL ? temporary : "/var/tmp");
    return mkdtemp(dir) != NULL ? ERROR_NONE
                                : error_set_errno(error, errno, "cannot create %s", dir);
}

/* Each key gets the TTL that it had at the restored time. */
static enum error_code export_and_summarize(const char *dir, const struct source *source,
                                            unsigned shard, const char *project,
                                            uint64_t reached_ms, struct error *error) {
    struct project_export export = {.project = project};
    if (source->until_ms != UNTIL_LATEST) {
        export.time_ms = source->until_ms - (uint64_t)source->manifest.shards[shard].lag_ms;
    }
    enum error_code code = project_export(dir, source, shard, &export, error);
    if (code == ERROR_NONE) {
        summary_print(stderr, &source->manifest, project, reached_ms, export.n_keys);
    }
    return code;
}

int offline_restore_project(const struct source_request *selection, const char *project,
                            const struct config *config) {
    const char *until = selection->until;
    struct source_request one_shard = *selection;
    one_shard.is_for_one_shard = true;
    struct source *source = mem_zalloc(1, sizeof *source);
    struct error error = {0};
    uint64_t until_ms = UNTIL_LATEST;
    uint64_t reached_ms = 0;
    char dir[PROJECT_SCRATCH_SIZE];
    enum error_code code = until != NULL ? until_parse(until, &until_ms, &error) : ERROR_NONE;
    code = code == ERROR_NONE ? source_open(source, &one_shard, config, until_ms, &error) : code;
    code = code == ERROR_NONE ? project_make_scratch(dir, &error) : code;
    if (code == ERROR_NONE) {
        struct replay_slot_filter only = {.slot = slot_of(slice_of(project))};
        code = source_fetch(source, &only, dir, &error);
        if (code == ERROR_NONE && until != NULL) {
            code = replay(source->store, dir, &source->manifest, until_ms, source_branch(source),
                          &only, source->discards, stderr, &reached_ms, &error);
            code = code == ERROR_NONE
                       ? shard_check(dir, source->manifest.cluster, &source->manifest, only.shard,
                                     SHARD_CHECK_RECOUNT, NULL, &error)
                       : code;
        }
        code = code == ERROR_NONE
                   ? export_and_summarize(dir, source, only.shard, project, reached_ms, &error)
                   : code;
        backups_drop_fetched(dir);
    }
    source_close(source);
    mem_free(source);
    if (code != ERROR_NONE) {
        fprintf(stderr, "invoke-kvd: %s\n", redact(error.message).text);
    }
    return code == ERROR_NONE ? 0 : 1;
}
