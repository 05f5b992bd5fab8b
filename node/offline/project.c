/* Exports one project from a backup and its archive, in the lines format of `invoke-kv import`
 * (formats/entries.h). Each key gets the TTL that it had at the restored time. */
#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/json.h"
#include "base/mem.h"
#include "base/number.h"
#include "node/machine/machine.h"
#include "node/offline/offline.h"
#include "node/offline/replay.h"
#include "node/offline/shard_check.h"
#include "node/offline/source.h"
#include "node/offline/until.h"
#include "node/process/release.h"
#include "protocol/slot.h"

enum { SCAN_KEYS = 200 };

struct exporting {
    struct machine *machine;
    struct slice project;
    struct buffer out;
    uint64_t count;
};

static enum error_code read_one(struct exporting *exporting, enum command_kind kind,
                                const struct slice *args, uint32_t n_args, struct result *result,
                                struct error *error) {
    struct buffer bytes = {0};
    struct command command = {
        .kind = kind, .token = COMMAND_TOKEN_SERVICE, .project = exporting->project};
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

/* --- lines ------------------------------------------------------------------------------------ */

static enum error_code flush(struct exporting *exporting, struct error *error) {
    struct buffer *out = &exporting->out;
    bool good = fwrite(out->data, 1, out->size, stdout) == out->size && fflush(stdout) == 0;
    out->size = 0;
    return good ? ERROR_NONE
                : error_set_errno(error, errno,
                                  "cannot write the project's keys to standard output");
}

static enum error_code put_key(struct exporting *exporting, struct slice key, struct error *error) {
    struct result value = {0};
    struct result ttl = {0};
    enum error_code code = read_one(exporting, COMMAND_GET, &key, 1, &value, error);
    code = code == ERROR_NONE ? read_one(exporting, COMMAND_PTTL, &key, 1, &ttl, error) : code;
    /* A TTL of 0 means that the key has expired but was not purged yet. */
    if (code == ERROR_NONE && value.kind == RESULT_BULK && ttl.integer != 0) {
        buffer_put_text(&exporting->out, "{");
        json_put_bytes(&exporting->out, "key", key);
        json_put_bytes(&exporting->out, "value", buffer_slice(&value.data));
        if (ttl.integer > 0) {
            buffer_printf(&exporting->out, ",\"ttl_ms\":%" PRId64, ttl.integer);
        }
        buffer_put_text(&exporting->out, "}\n");
        exporting->count++;
        code = exporting->out.size >= MIB ? flush(exporting, error) : code;
    }
    result_free(&value);
    result_free(&ttl);
    return code;
}

/* --- keys ------------------------------------------------------------------------------------- */

static struct slice next_bulk(struct reader *reader) {
    reader->failed = reader_u8(reader) != RESULT_TAG_BULK || reader->failed;
    return reader_bytes(reader);
}

/* SCAN answers [cursor, [key, ...]]. */
static enum error_code put_page(struct exporting *exporting, const struct result *page,
                                uint64_t *cursor, struct error *error) {
    struct reader reader = reader_make(buffer_slice(&page->data));
    enum error_code code = ERROR_NONE;
    int64_t next = 0;
    (void)reader_u32(&reader);
    bool is_sound =
        number_parse_integer(next_bulk(&reader), &next) && reader_u8(&reader) == RESULT_TAG_ARRAY;
    *cursor = (uint64_t)next;
    for (uint32_t left = reader_u32(&reader); left > 0 && code == ERROR_NONE; left--) {
        struct slice key = next_bulk(&reader);
        code = reader.failed ? ERROR_NONE : put_key(exporting, key, error);
        left = reader.failed ? 1 : left;
    }
    return code == ERROR_NONE && (reader.failed || !is_sound)
               ? error_set(error, ERROR_CORRUPT,
                           "cannot export the project: the restored shard returned a truncated "
                           "list of keys")
               : code;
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

static enum error_code put_keys(struct exporting *exporting, struct error *error) {
    uint64_t cursor = 0;
    enum error_code code;
    buffer_put_text(&exporting->out, "{\"invoke_kv_lines\":1}\n");
    do {
        struct result page = {0};
        struct slice args[] = {SLICE_U64(cursor), SLICE_U64(SCAN_KEYS), slice_of("*")};
        code = read_one(exporting, COMMAND_SCAN, args, 3, &page, error);
        code = code == ERROR_NONE ? put_page(exporting, &page, &cursor, error) : code;
        result_free(&page);
    } while (code == ERROR_NONE && cursor != 0);
    buffer_printf(&exporting->out, "{\"invoke_kv_end\":%" PRIu64 "}\n", exporting->count);
    return code == ERROR_NONE ? flush(exporting, error) : code;
}

/* --- the command ------------------------------------------------------------------------------ */

static enum error_code export_keys(const char *dir, const struct source *source, unsigned shard,
                                   const char *project, uint64_t until_ms, struct error *error) {
    char path[PATH_MAX];
    struct exporting exporting = {.project = slice_of(project)};
    snprintf(path, sizeof path, "%s/%s", dir, source->manifest.shards[shard].file);
    struct machine_options options = {.path = path,
                                      .cluster = source->manifest.cluster,
                                      .shard = shard,
                                      .filter_bytes = 16 * MIB,
                                      .level_max = release_level()};
    enum error_code code = machine_open_to_read(&exporting.machine, &options, error);
    if (code == ERROR_NONE) {
        uint64_t cluster_ms = until_ms - (uint64_t)source->manifest.shards[shard].lag_ms;
        machine_set_read_time(exporting.machine, until_ms == UNTIL_LATEST ? 0 : cluster_ms);
        code = check_project(&exporting, error);
        code = code == ERROR_NONE ? put_keys(&exporting, error) : code;
        machine_abandon(exporting.machine);
    }
    buffer_free(&exporting.out);
    return code;
}

int offline_restore_project(const struct source_wish *wish, const char *project,
                            const struct config *config) {
    const char *until = wish->until;
    struct source_wish one_shard = *wish;
    one_shard.accepts_partial = true;
    struct source *source = mem_zalloc(1, sizeof *source);
    struct error error = {0};
    uint64_t until_ms = UNTIL_LATEST;
    const char *temporary = getenv("TMPDIR");
    char dir[PATH_MAX / 2];
    snprintf(dir, sizeof dir, "%s/invoke-kv-XXXXXX", temporary != NULL ? temporary : "/var/tmp");
    enum error_code code = until != NULL ? until_parse(until, &until_ms, &error) : ERROR_NONE;
    code = code == ERROR_NONE ? source_open(source, &one_shard, config->cluster, until_ms, &error)
                              : code;
    if (code == ERROR_NONE && mkdtemp(dir) == NULL) {
        code = error_set_errno(&error, errno, "cannot create %s", dir);
    }
    if (code == ERROR_NONE) {
        struct replay_only only = {.slot = slot_of(slice_of(project))};
        code = source_fetch(source, &only, dir, &error);
        if (code == ERROR_NONE && until != NULL) {
            code = replay(source->store, dir, &source->manifest, until_ms, &only, stderr, &error);
            code = code == ERROR_NONE
                       ? shard_check(dir, source->manifest.cluster, &source->manifest, only.shard,
                                     SHARD_CHECK_RECOUNT, NULL, &error)
                       : code;
        }
        code = code == ERROR_NONE ? export_keys(dir, source, only.shard, project, until_ms, &error)
                                  : code;
        backups_drop_fetched(dir);
    }
    source_close(source);
    mem_free(source);
    if (code != ERROR_NONE) {
        fprintf(stderr, "invoke-kvd: %s\n", error.message);
    }
    return code == ERROR_NONE ? 0 : 1;
}
