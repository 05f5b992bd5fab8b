#include "client/cli/dump/dump_file.h"

#include <ctype.h>
#include <errno.h>
#include <fnmatch.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "client/cli/dump/aof_manifest.h"
#include "client/cli/read_file.h"
#include "os/fs.h"

enum { MANIFEST_BYTES_MAX = 1 << 20, JOINED_PATH_SIZE = PATH_MAX + NAME_MAX + 2 };

/* --- kinds of files --------------------------------------------------------------------------- */

static bool is_directory(const char *path) {
    struct stat status;
    return stat(path, &status) == 0 && S_ISDIR(status.st_mode);
}

static bool has_rdb_header(const char *path) {
    char head[9] = "";
    struct slice start = file_peek(path, 0, head, sizeof head);
    return isdigit((unsigned char)head[8]) &&
           (slice_has_prefix(start, "REDIS00") || slice_has_prefix(start, "VALKEY0"));
}

/* An AOF without an RDB preamble starts with a command, or with a timestamp before it. */
static bool has_aof_header(const char *path) {
    char head[24] = "";
    (void)file_peek(path, 0, head, sizeof head - 1);
    return fnmatch("[*][1-9]*\r\n$[1-9]*", head, 0) == 0 ||
           fnmatch("#TS:[0-9]*\r\n*", head, 0) == 0;
}

/* An RDB file ends with the byte 0xFF and a checksum, after which `redis-cli --rdb -` leaves a
 * marker. Any other end may belong to commands, which a server ignores unless it loads the file as
 * an AOF. Loading an RDB file that way only costs a copy. */
static bool has_rdb_end(const char *path) {
    enum { END_BYTES = 9, MARKER_BYTES = 40 };
    char marker[MARKER_BYTES + 1] = "";
    uint8_t end[END_BYTES] = {0};
    (void)file_peek(path, -MARKER_BYTES, marker, MARKER_BYTES);
    bool has_marker = strspn(marker, "0123456789abcdef") == MARKER_BYTES;
    (void)file_peek(path, -END_BYTES - (has_marker ? MARKER_BYTES : 0), end, END_BYTES);
    return end[0] == 0xFF && (has_marker || memcmp(end + END_BYTES - 2, "\r\n", 2) != 0);
}

/* A header has nine bytes, and the opcode of a metadata field follows it. */
static bool has_inner_header(const char *bytes, size_t size, const char *magic) {
    enum { HEADER_BYTES = 9, OPCODE_AUX = 0xFA };
    const char *end = bytes + size;
    for (const char *at = bytes;
         (at = memmem(at, (size_t)(end - at), magic, strlen(magic))) != NULL; at++) {
        if (end - at > HEADER_BYTES && (uint8_t)at[HEADER_BYTES] == OPCODE_AUX) {
            return true;
        }
    }
    return false;
}

/* After `cat *.rdb`, a server silently loads only the first dump. It rejects the same file as an
 * AOF, unless the second header is merely part of a value. */
static bool may_hold_several_dumps(const char *path) {
    enum { BLOCK_BYTES = 1 << 20, OVERLAP_BYTES = 16 };
    char *bytes = mem_alloc(BLOCK_BYTES);
    bool is_found = false;
    size_t size = BLOCK_BYTES;
    for (int64_t at = 1; !is_found && size == BLOCK_BYTES; at += BLOCK_BYTES - OVERLAP_BYTES) {
        size = file_peek(path, at, bytes, BLOCK_BYTES).size;
        is_found =
            has_inner_header(bytes, size, "REDIS00") || has_inner_header(bytes, size, "VALKEY0");
    }
    mem_free(bytes);
    return is_found;
}

static bool is_manifest(const char *path) {
    char head[5];
    return file_has_suffix(path, ".manifest") &&
           slice_has_prefix(file_peek(path, 0, head, sizeof head), "file ");
}

bool is_redis_dump(const char *path) {
    return file_has_suffix(path, ".rdb") || file_has_suffix(path, ".aof") || is_directory(path) ||
           is_manifest(path) || has_rdb_header(path) || has_aof_header(path);
}

/* --- append-only directories ------------------------------------------------------------------ */

struct listing {
    char directory[PATH_MAX];
    char manifest[JOINED_PATH_SIZE];
    unsigned n_manifests;
    bool has_increments; /* that are not empty */
};

static bool is_increment(const char *name) {
    return fnmatch("*.[0-9]*.incr.aof*", name, 0) == 0;
}

static bool is_part(const char *name) {
    return is_increment(name) || fnmatch("*.[0-9]*.base.[ra][do][bf]*", name, 0) == 0;
}

static void note_file(void *data, const char *name) {
    struct listing *listing = data;
    char path[JOINED_PATH_SIZE];
    struct stat status;
    snprintf(path, sizeof path, "%s/%s", listing->directory, name);
    if (file_has_suffix(name, ".manifest") && !slice_has_prefix(slice_of(name), "temp-")) {
        memcpy(listing->manifest, path, sizeof path);
        listing->n_manifests++;
    }
    listing->has_increments |= is_increment(name) && stat(path, &status) == 0 && status.st_size > 0;
}

/* Lists a directory, or the one that contains a file. */
static void list_directory(struct listing *listing, const char *path) {
    int size = (int)(strlen(path) - (is_directory(path) ? 0 : strlen(basename(path))));
    *listing = (struct listing){.directory = "."};
    if (size > 0) {
        snprintf(listing->directory, sizeof listing->directory, "%.*s", size, path);
    }
    (void)fs_list(listing->directory, note_file, listing);
}

/* One file of an append-only directory loads without an error, but lacks the data of the others. */
static int check_not_a_part(const struct cli *cli, const char *name) {
    struct listing listing;
    char target[PATH_MAX]; /* A link such as latest.rdb may point into the directory. */
    const char *path = realpath(name, target) != NULL && is_part(basename(target)) ? target : name;
    if (!is_part(basename(path))) {
        return EXIT_OK;
    }
    bool is_base = !is_increment(basename(path));
    list_directory(&listing, path);
    if (!is_base || listing.has_increments) {
        return cli_fail(cli, EXIT_LOCAL_ERROR,
                        "%s is one part of an append-only directory, and lacks the %s writes. "
                        "Import the directory instead, or a renamed copy to load only this part",
                        path, is_base ? "later" : "earlier");
    }
    cli_note(cli,
             "warning: %s is the base of an append-only directory, and lacks any writes since the "
             "last rewrite",
             path);
    return EXIT_OK;
}

static int append_file(const struct dump_file *dump, const struct cli *cli,
                       const struct scratch *scratch, const char *path) {
    int file;
    uint64_t size;
    int code = file_open(cli, path, &file, &size);
    code = code == EXIT_OK ? scratch_append(cli, scratch, dump->path, file) : code;
    if (file >= 0) {
        close(file);
    }
    return code;
}

/* A copy that was taken during a rewrite may have a manifest that is older than its increments. */
static int check_is_last(const struct cli *cli, const char *manifest, const char *last) {
    const char *suffix = ".incr.aof";
    if (!file_has_suffix(last, suffix)) {
        return EXIT_OK;
    }
    const char *dot = memrchr(last, '.', strlen(last) - strlen(suffix));
    char next[JOINED_PATH_SIZE], byte;
    if (dot == NULL) {
        return EXIT_OK;
    }
    snprintf(next, sizeof next, "%.*s.%llu%s", (int)(dot - last), last,
             strtoull(dot + 1, NULL, 10) + 1, suffix);
    return file_peek(next, 0, &byte, 1).size == 0
               ? EXIT_OK
               : cli_fail(cli, EXIT_LOCAL_ERROR,
                          "the manifest %s does not list the later increment %s; copy the "
                          "directory again while no rewrite is running",
                          manifest, basename(next));
}

/* The base and its increments form a single AOF, which servers before Redis 7 can load too. */
static int join_parts(const struct dump_file *dump, const struct cli *cli,
                      const struct scratch *scratch, const char *path) {
    struct listing listing;
    list_directory(&listing, path);
    if (is_directory(path) && listing.n_manifests != 1) {
        return cli_fail(cli, EXIT_LOCAL_ERROR, "%s is a directory with %s", path,
                        listing.n_manifests == 0
                            ? "no manifest; name a file, or the appendonlydir of Redis"
                            : "several manifests; name one of them");
    }
    const char *manifest = is_directory(path) ? listing.manifest : path;
    char *bytes = mem_alloc(MANIFEST_BYTES_MAX);
    struct slice text = file_peek(manifest, 0, bytes, MANIFEST_BYTES_MAX), name;
    struct key_set names = {0};
    char part[JOINED_PATH_SIZE] = "";
    int code = text.size < MANIFEST_BYTES_MAX && aof_manifest_parse(text, &names)
                   ? EXIT_OK
                   : cli_fail(cli, EXIT_LOCAL_ERROR,
                              "the manifest %s is unreadable, invalid or over 1 MiB", manifest);
    for (size_t at = 0; code == EXIT_OK && key_set_next(&names, &at, &name);) {
        snprintf(part, sizeof part, "%s/%.*s", listing.directory, (int)name.size,
                 (const char *)name.data);
        code = append_file(dump, cli, scratch, part);
    }
    key_set_free(&names);
    mem_free(bytes);
    return code == EXIT_OK ? check_is_last(cli, manifest, part) : code;
}

/* --- any dump --------------------------------------------------------------------------------- */

int dump_file_prepare(struct dump_file *dump, const struct cli *cli, const struct scratch *scratch,
                      const char *name, const char *path) {
    if (realpath(path, dump->path) == NULL || access(path, R_OK) != 0) {
        return cli_fail(cli, EXIT_LOCAL_ERROR, "cannot read %s: %s", name, strerror(errno));
    }
    bool has_parts = is_directory(path) || is_manifest(path);
    int code = has_parts ? EXIT_OK : check_not_a_part(cli, name);
    if (code == EXIT_OK && !has_parts && !has_rdb_header(path) && !has_aof_header(path)) {
        code =
            cli_fail(cli, EXIT_LOCAL_ERROR, "%s is not an RDB file or an append-only file", name);
    }
    dump->is_aof = !has_rdb_header(path) || !has_rdb_end(path) || file_has_suffix(path, ".aof") ||
                   may_hold_several_dumps(path);
    if (code != EXIT_OK || !dump->is_aof) {
        return code;
    }
    snprintf(dump->path, sizeof dump->path, "%s/input", scratch->path);
    return has_parts ? join_parts(dump, cli, scratch, path) : append_file(dump, cli, scratch, path);
}
