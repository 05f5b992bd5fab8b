/* A place for files: a directory, or a part of a bucket in an S3-compatible store.
 *
 *   /srv/backups, file:///srv/backups
 *   s3://BUCKET/PREFIX?endpoint=https://HOST&region=REGION
 *   /etc/invoke-kv/backup.conf           a settings file that names one (backup/store/settings.h)
 *
 * URLs may add &key_file=FILE, whose secret encrypts what is put there (backup/store/seal.h), and
 * &credentials=FILE with the access keys of an S3 store, which else come from the environment.
 *
 * A name is a path below the place, such as `a/b.db`: any bytes but NUL, no part of it empty, `.`
 * or `..`. A file is there whole or not at all, and durable when store_put() returns. Names are not
 * encrypted.
 *
 * All calls block. A store is for one thread at a time. Errors besides ERROR_IO:
 *
 *   ERROR_MISSING   there is no such file
 *   ERROR_NOPERM    the place refuses these credentials or this user
 *   ERROR_CORRUPT   an encrypted file was altered or cut, or is another file under this name
 *   ERROR_MISMATCH  it is encrypted with another key; or a key is given and it is not encrypted,
 *                   or the other way round
 *   ERROR_TOOBIG    store_get(): more than `size_max` bytes
 *   ERROR_INVALID   a place or name that cannot be, or settings that are not usable */
#pragma once

#include <signal.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/error.h"

struct store;

/* Whether a word of a command line is the URL of a place, and not a path. */
bool store_is_url(const char *place);

/* Reads key and credentials, and reaches out for nothing yet. On success the caller closes the
 * store. */
enum error_code store_open(const char *place, struct store **store, struct error *error);
void store_close(struct store *store); /* may be NULL */

/* The directory; NULL: it is an S3 store. */
const char *store_path(const struct store *store);

/* From now on contents go and come at most so fast, in bytes a second; 0: as fast as they can. */
void store_set_rate(struct store *store, uint64_t rate);
/* Calls fail soon after a signal's handler has set this; NULL: they do not. */
void store_stop_on(struct store *store, const volatile sig_atomic_t *signal);

/* What passes, such as a busy store, is waited for so long; by default five minutes. Nobody waits
 * long for a store that has not answered yet. */
void store_set_patience(struct store *store, uint64_t patience_ms);

/* These replace a file of this name, at once. In a directory that is another one than when it was
 * last listed, they fail: a disk was unmounted. */
enum error_code store_put(struct store *store, const char *name, struct slice data,
                          struct error *error);
enum error_code store_put_file(struct store *store, const char *name, const char *path,
                               struct error *error);

/* Puts a file that is there under a second name with the same last part, and moves no byte: in a
 * directory it is a hard link, an S3 store copies it. Either stays when the other is removed. Some
 * places cannot. */
enum error_code store_copy(struct store *store, const char *from, const char *to,
                           struct error *error);

/* Appends the contents to `data`, which is left as it was on failure. */
enum error_code store_get(struct store *store, const char *name, size_t size_max,
                          struct buffer *data, struct error *error);
/* The same of a file's first `size` bytes, or of all if there are fewer. */
enum error_code store_get_first(struct store *store, const char *name, size_t size,
                                struct buffer *data, struct error *error);
/* Makes a file at `path`, 0600 and synced, which must not be there yet; none is left on failure. */
enum error_code store_get_file(struct store *store, const char *name, const char *path,
                               struct error *error);

struct store_entry {
    char *name;
    uint64_t size; /* as it lies there, encrypted or not */
};

struct store_list {
    struct store_entry *entries; /* in the order of strcmp() */
    size_t n;
};

/* All files whose names begin with `prefix`, such as "a/b/" or "". None is no error. The caller
 * frees the list, after a failure too. */
enum error_code store_list(struct store *store, const char *prefix, struct store_list *list,
                           struct error *error);
void store_list_add(struct store_list *list, const char *name, size_t name_size, uint64_t size);
void store_list_free(struct store_list *list);

/* An S3 store keeps what no list shows: parts of a large file that never became whole, and versions
 * of files that were removed or replaced. Of files whose names begin so this removes versions, and
 * parts that are a day old. */
enum error_code store_tidy(struct store *store, const char *prefix, struct error *error);

/* Files that are not there count as removed. A list is removed in its order, in few requests. */
enum error_code store_remove(struct store *store, const char *name, struct error *error);
enum error_code store_remove_all(struct store *store, const struct store_list *list,
                                 struct error *error);
/* Why what was removed still takes room, and what to do about it; NULL: it takes none, as far as
 * the store tells. */
const char *store_kept(const struct store *store);
