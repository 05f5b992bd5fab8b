#include "client/cli/transfer/unpack.h"

#include <errno.h>
#include <fcntl.h>
#include <spawn.h>
#include <stdio.h>
#include <sys/wait.h>
#include <unistd.h>

#include "client/cli/read_file.h"

static const struct compressor {
    const char *program;
    const char *suffix;
    const char *magic;
} compressors[] = {{"gzip", ".gz", "\x1F\x8B"},           {"zstd", ".zst", "\x28\xB5\x2F\xFD"},
                   {"zstd", ".zst", "P*M\x18"}, /* pzstd starts with a skippable frame. */
                   {"xz", ".xz", "\xFD\x37\x7A\x58\x5A"}, {"bzip2", ".bz2", "BZh"},
                   {"lz4", ".lz4", "\x04\x22\x4D\x18"}};

static const struct compressor *find_compressor(const char *path) {
    char head[11] = "";
    struct slice start = file_peek(path, 0, head, sizeof head - 1);
    /* A table could start with these letters too, but not with the marker of a bzip2 block. */
    if (slice_has_prefix(start, "BZh") && strcmp(head + 4, "1AY&SY") != 0) {
        return NULL;
    }
    for (size_t i = 0; i < sizeof compressors / sizeof compressors[0]; i++) {
        if (slice_has_prefix(start, compressors[i].magic)) {
            return &compressors[i];
        }
    }
    return NULL;
}

/* Returns 0 or an error number. */
static int spawn(const char *program, const char *path, int output, pid_t *pid) {
    char *const words[] = {(char *)program, "-dc", NULL};
    posix_spawn_file_actions_t actions;
    int result = posix_spawn_file_actions_init(&actions);
    if (result != 0) {
        return result;
    }
    result = posix_spawn_file_actions_addopen(&actions, STDIN_FILENO, path, O_RDONLY, 0);
    result =
        result == 0 ? posix_spawn_file_actions_adddup2(&actions, output, STDOUT_FILENO) : result;
    result = result == 0 ? posix_spawnp(pid, program, &actions, NULL, words, environ) : result;
    posix_spawn_file_actions_destroy(&actions);
    return result;
}

static int decompress(const struct unpacked *unpacked, const struct cli *cli, const char *program,
                      const char *path) {
    int ends[2], status = 0;
    pid_t pid = 0;
    if (pipe2(ends, O_CLOEXEC) != 0) {
        return cli_fail(cli, EXIT_LOCAL_ERROR, "cannot create a pipe: %s", strerror(errno));
    }
    int result = spawn(program, path, ends[1], &pid);
    close(ends[1]);
    int code = result == 0 ? scratch_append(cli, &unpacked->scratch, unpacked->path, ends[0])
                           : cli_fail(cli, EXIT_LOCAL_ERROR, "reading %s needs %s in PATH: %s",
                                      path, program, strerror(result));
    close(ends[0]);
    if (result == 0 && TEMP_FAILURE_RETRY(waitpid(pid, &status, 0)) != pid) {
        status = -1;
    }
    return code == EXIT_OK && status != 0
               ? cli_fail(cli, EXIT_LOCAL_ERROR, "%s cannot decompress %s; nothing was changed",
                          program, path)
               : code;
}

/* A tar archive would otherwise be read as a table. */
static int check_not_an_archive(const struct cli *cli, const char *name, const char *path) {
    enum { MAGIC_OFFSET = 257, MAGIC_BYTES = 8 };
    char magic[MAGIC_BYTES + 1] = "";
    bool is_tar = file_peek(path, MAGIC_OFFSET, magic, MAGIC_BYTES).size == MAGIC_BYTES &&
                  (strcmp(magic, "ustar") == 0 || strcmp(magic, "ustar  ") == 0);
    return is_tar ? cli_fail(cli, EXIT_LOCAL_ERROR,
                             "%s is a tar archive; extract it, and import the file or append-only "
                             "directory that it contains",
                             name)
                  : EXIT_OK;
}

int unpack_open(struct unpacked *unpacked, const struct cli *cli, const char *path) {
    const struct compressor *compressor = find_compressor(path);
    if (compressor == NULL) {
        return check_not_an_archive(cli, path, path);
    }
    int code = scratch_open(cli, NULL, &unpacked->scratch);
    if (code != EXIT_OK) {
        return code;
    }
    unpacked->is_open = true;
    snprintf(unpacked->path, sizeof unpacked->path, "%s/%.255s", unpacked->scratch.path,
             basename(path));
    if (file_has_suffix(basename(path), compressor->suffix)) {
        unpacked->path[strlen(unpacked->path) - strlen(compressor->suffix)] = '\0';
    }
    code = decompress(unpacked, cli, compressor->program, path);
    return code == EXIT_OK ? check_not_an_archive(cli, path, unpacked->path) : code;
}

void unpack_close(struct unpacked *unpacked) {
    if (unpacked->is_open) {
        scratch_close(&unpacked->scratch);
    }
}
