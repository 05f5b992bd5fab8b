#include "client/cli/backup/restored_keys.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "client/cli/read_file.h"
#include "formats/entries.h"
#include "os/fs.h"

/* /var/tmp is the default because the file can be large. */
int restored_keys_open(const struct cli *cli, struct restored_keys *keys) {
    const char *folder = getenv("TMPDIR");
    char path[PATH_MAX];
    snprintf(path, sizeof path, "%s/invoke-kv-XXXXXX", folder != NULL ? folder : "/var/tmp");
    *keys = (struct restored_keys){.file = mkostemp(path, O_CLOEXEC)};
    if (keys->file < 0) {
        return cli_fail(cli, EXIT_LOCAL_ERROR, "cannot create %s: %s", path, strerror(errno));
    }
    (void)fs_unlink(path);
    return EXIT_OK;
}

static int fail_reading(const struct cli *cli, const char *cause) {
    return cli_fail(cli, EXIT_LOCAL_ERROR, "cannot read the restored keys: %s", cause);
}

int restored_keys_take_line(const struct cli *cli, struct restored_keys *keys, char *line,
                            size_t size) {
    ssize_t n =
        lseek(keys->file, keys->start, SEEK_SET) < 0 ? -1 : file_read(keys->file, line, size);
    char *end = n > 0 ? memchr(line, '\n', (size_t)n) : NULL;
    if (end == NULL) {
        return fail_reading(cli, n < 0 ? strerror(errno) : "the first line is missing or too long");
    }
    *end = '\0';
    keys->start += end + 1 - line;
    return EXIT_OK;
}

static ssize_t read_bytes(void *data, void *buffer, size_t size) {
    return file_read(*(const int *)data, buffer, size);
}

int restored_keys_count(const struct cli *cli, const struct restored_keys *keys, uint64_t *n_keys) {
    struct entries entries;
    struct entry entry;
    struct error error = {0};
    enum error_code code = ERROR_NONE;
    int file = keys->file;
    if (lseek(file, keys->start, SEEK_SET) < 0) {
        return fail_reading(cli, strerror(errno));
    }
    *n_keys = 0;
    entries_init(&entries, ENTRIES_LINES, read_bytes, &file);
    for (bool found = true; found && code == ERROR_NONE;) {
        code = entries_next(&entries, &entry, &found, &error);
        *n_keys += code == ERROR_NONE && found && chunk_completes_key(&entry.chunk);
    }
    entries_free(&entries);
    return code == ERROR_NONE ? EXIT_OK : fail_reading(cli, error.message);
}

int restored_keys_to_stdin(const struct cli *cli, const struct restored_keys *keys) {
    return lseek(keys->file, keys->start, SEEK_SET) >= 0 && dup2(keys->file, STDIN_FILENO) >= 0
               ? EXIT_OK
               : fail_reading(cli, strerror(errno));
}

void restored_keys_close(struct restored_keys *keys) {
    if (keys->file >= 0) {
        close(keys->file);
    }
    keys->file = -1;
}
