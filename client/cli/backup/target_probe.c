#include "client/cli/backup/target_probe.h"

#include <inttypes.h>
#include <stdio.h>
#include <sys/random.h>

#include "backup/backups.h"

enum { PROBE_FILE_BYTES_MAX = 4096 };

/* The file is under the backups' prefix, where writes are permitted. Readers of backups ignore its
 * name. */
const char *target_probe(struct store *store, const char *cluster, struct error *error) {
    char name[BACKUPS_PATH_SIZE];
    char words[64];
    uint64_t random = 0;
    struct buffer read = {0};
    if (getrandom(&random, sizeof random, 0) != (ssize_t)sizeof random) {
        error_set(error, ERROR_IO, "getrandom() failed");
        return "cannot generate a random name for the test file";
    }
    snprintf(name, sizeof name, "backups/%s/check-%016" PRIx64, cluster, random);
    snprintf(words, sizeof words, "invoke-kv write test %016" PRIx64 "\n", ~random);
    if (store_put(store, name, slice_of(words), error) != ERROR_NONE) {
        return "cannot write to the target";
    }
    const char *step = NULL;
    if (store_get(store, name, PROBE_FILE_BYTES_MAX, &read, error) != ERROR_NONE) {
        step = "cannot read back the test file from the target";
    } else if (!slice_equal(buffer_slice(&read), slice_of(words))) {
        error_set(error, ERROR_CORRUPT, "the target returned different data than was written");
        step = "cannot read back the test file";
    }
    if (store_remove(store, name, step == NULL ? error : NULL) != ERROR_NONE && step == NULL) {
        step = "cannot delete from the target, which retention requires";
    }
    buffer_free(&read);
    return step;
}
