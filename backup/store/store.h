/* File access to a backup target, which is a directory or a prefix in an S3-compatible bucket:
 *
 *   /srv/backups, file:///srv/backups
 *   s3://BUCKET/PREFIX?endpoint=https://HOST&region=REGION
 *   /etc/invoke-kv/backup.conf           a settings file that names one (backup/store/settings.h)
 *
 * The URL parameter key_file=FILE enables encryption (backup/store/seal.h). credentials=FILE
 * supplies the S3 access keys, which otherwise come from the environment.
 *
 * File names are paths relative to the target, such as `a/b.db`. They may contain any byte except
 * NUL, but no component may be empty, `.` or `..`. Names are not encrypted. Writes are atomic, and
 * are durable when store_put() returns.
 *
 * All calls block, and a store is not thread-safe. Besides ERROR_IO, calls can fail with:
 *
 *   ERROR_MISSING   the file does not exist
 *   ERROR_NOPERM    the target denies access, or its settings file makes it read-only
 *   ERROR_CORRUPT   an encrypted file was modified, truncated or renamed
 *   ERROR_MISMATCH  the key is wrong, missing for an encrypted file, or given for a plaintext file
 *   ERROR_TOOBIG    the file exceeds the `size_max` of store_get()
 *   ERROR_INVALID   the target, the name or the settings are invalid */
#pragma once

#include <signal.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/error.h"

struct store;

/* Returns true for an s3:// or file:// URL. */
bool store_is_url(const char *place);

/* Reads the encryption key and credentials, without contacting the target. On success, the caller
 * must close the store. */
enum error_code store_open(const char *place, struct store **store, struct error *error);
void store_close(struct store *store); /* may be NULL */

/* Returns the target directory, or NULL for S3. */
const char *store_path(const struct store *store);

/* Limits transfers to `rate` bytes per second. 0 removes the limit. */
void store_set_rate(struct store *store, uint64_t rate);
/* Makes calls fail soon after a signal handler sets *signal. NULL disables this. */
void store_set_cancel_flag(struct store *store, const volatile sig_atomic_t *signal);

/* Sets how long transient failures are retried, which is five minutes by default. A shorter limit
 * applies until the first request has succeeded. */
void store_set_retry_timeout(struct store *store, uint64_t retry_timeout_ms);

/* Create or atomically replace a file. Both fail if the target directory has changed identity since
 * it was last listed, which indicates an unmounted disk. */
enum error_code store_put(struct store *store, const char *name, struct slice data,
                          struct error *error);
enum error_code store_put_file(struct store *store, const char *name, const char *path,
                               struct error *error);

/* Copies a file without transferring its data, using a hard link or an S3 server-side copy. Both
 * names must have the same base name. Either file can be removed independently. Not all targets
 * support this. */
enum error_code store_copy(struct store *store, const char *from, const char *to,
                           struct error *error);

/* Appends the contents to `data`, which is left as it was on failure. */
enum error_code store_get(struct store *store, const char *name, size_t size_max,
                          struct buffer *data, struct error *error);
/* Like store_get(), but reads at most the first `size` bytes. */
enum error_code store_get_first_bytes(struct store *store, const char *name, size_t size,
                                      struct buffer *data, struct error *error);
/* Downloads a file to `path`, which must not exist. The file has mode 0600 and is synced. It is
 * removed on failure. */
enum error_code store_get_file(struct store *store, const char *name, const char *path,
                               struct error *error);

struct store_entry {
    char *name;
    uint64_t size; /* stored size, including any encryption overhead */
};

struct store_list {
    struct store_entry *entries; /* in the order of strcmp() */
    size_t n;
};

/* Lists all files whose names start with `prefix`, such as "a/b/" or "". The caller must free the
 * list, even on failure. */
enum error_code store_list(struct store *store, const char *prefix, struct store_list *list,
                           struct error *error);
void store_list_add(struct store_list *list, const char *name, size_t name_size, uint64_t size);
void store_list_free(struct store_list *list);

/* Frees S3 storage under `prefix` that listings do not show: noncurrent object versions, and
 * incomplete multipart uploads older than a day. */
enum error_code store_reclaim_space(struct store *store, const char *prefix, struct error *error);

/* Removing a missing file succeeds. store_remove_all() removes the files in list order. */
enum error_code store_remove(struct store *store, const char *name, struct error *error);
enum error_code store_remove_all(struct store *store, const struct store_list *list,
                                 struct error *error);
/* Returns a message that explains why deleted files still use storage and how to fix that, or NULL
 * if no such problem is known. */
const char *store_unreclaimed_warning(const struct store *store);
