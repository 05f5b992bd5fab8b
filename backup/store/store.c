#include "backup/store/store.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "backup/store/seal.h"
#include "backup/store/settings.h"
#include "backup/store/store_internal.h"
#include "base/mem.h"
#include "base/settings_text.h"
#include "os/fs.h"

enum { KEY_FILE_MAX = 4096, RETRY_TIMEOUT_MS = 300000 };

/* --- opening ---------------------------------------------------------------------------------- */

static void move_if_unset(char **to, char **from) {
    if (*to == NULL) {
        *to = *from;
        *from = NULL;
    }
}

/* Reads the target from a settings file. */
static enum error_code parse_settings(const char *path, struct target *target,
                                      struct error *error) {
    struct backup_settings settings;
    enum error_code code = backup_settings_read(path, &settings, error);
    if (code == ERROR_NONE && settings.target == NULL) {
        code = error_set(error, ERROR_INVALID,
                         "%s does not set a backup target: add a `target` line", path);
    }
    code = code == ERROR_NONE ? target_parse(settings.target, target, error) : code;
    if (code == ERROR_NONE) {
        target->must_exist = true;
        target->is_read_only = settings.read_only;
        move_if_unset(&target->key_file, &settings.key_file);
        move_if_unset(&target->credentials, &settings.credentials);
    }
    backup_settings_free(&settings);
    return code;
}

static bool is_file(const char *text) {
    struct stat status;
    return !store_is_url(text) && stat(text, &status) == 0 && S_ISREG(status.st_mode);
}

static enum error_code read_key(struct store *store, struct error *error) {
    const char *path = store->target.key_file;
    struct buffer file = {0};
    buffer_reserve(&file, KEY_FILE_MAX);
    enum error_code code = stream_read_file(path, KEY_FILE_MAX, &file, error);
    if (code == ERROR_NONE) {
        buffer_reserve(&store->key, 2 * KEY_FILE_MAX);
        store->secret = settings_text_secret(buffer_slice(&file), &store->key);
        if (store->secret.size < SEAL_SECRET_MIN) {
            code = error_set(error, ERROR_INVALID,
                             "%s contains no valid key: expected %d printable characters or more, "
                             "such as the output of `openssl rand -hex 32`",
                             path, SEAL_SECRET_MIN);
        }
    }
    buffer_wipe(&file);
    return code;
}

enum error_code store_open(const char *text, struct store **opened, struct error *error) {
    struct store *store = mem_zalloc(1, sizeof *store);
    store->retry_timeout_ms = RETRY_TIMEOUT_MS;
    *opened = NULL;
    enum error_code code = is_file(text) ? parse_settings(text, &store->target, error)
                                         : target_parse(text, &store->target, error);
    if (code == ERROR_NONE && store->target.key_file != NULL) {
        code = read_key(store, error);
    }
    store->kind = &store_directory;
    if (code == ERROR_NONE && store->target.is_s3) {
        code = store_s3_open(store, error);
    }
    if (code != ERROR_NONE) {
        store_close(store);
        return code;
    }
    *opened = store;
    return ERROR_NONE;
}

void store_close(struct store *store) {
    if (store == NULL) {
        return;
    }
    if (store->kind->close != NULL) {
        store->kind->close(store);
    }
    buffer_wipe(&store->key);
    target_free(&store->target);
    mem_free(store);
}

const char *store_path(const struct store *store) {
    return store->target.is_s3 ? NULL : store->target.path;
}

void store_set_rate(struct store *store, uint64_t rate) {
    store->pace.rate = rate;
}

void store_set_retry_timeout(struct store *store, uint64_t retry_timeout_ms) {
    store->retry_timeout_ms = retry_timeout_ms;
}

void store_set_cancel_flag(struct store *store, const volatile sig_atomic_t *signal) {
    store->pace.cancel_flag = signal;
}

/* --- names ------------------------------------------------------------------------------------ */

static bool is_valid_path_component(const char *part, size_t size) {
    bool is_dots = (size == 1 && part[0] == '.') || (size == 2 && memcmp(part, "..", 2) == 0);
    size_t mark = sizeof STORE_TEMPORARY_PREFIX - 1;
    return size > 0 && !is_dots && (size < mark || memcmp(part, STORE_TEMPORARY_PREFIX, mark) != 0);
}

static enum error_code check_name(const char *name, struct error *error) {
    const char *part = name;
    size_t size;
    do {
        size = strcspn(part, "/");
        if (!is_valid_path_component(part, size)) {
            return error_set(error, ERROR_INVALID, "invalid file name '%s'", name);
        }
        part += size + 1;
    } while (part[-1] == '/');
    return ERROR_NONE;
}

/* Every function that changes the target begins with this. */
static enum error_code check_writable(const struct store *store, struct error *error) {
    return store->target.is_read_only
               ? error_set(error, ERROR_NOPERM,
                           "the backup target cannot be changed: its settings have read_only = yes")
               : ERROR_NONE;
}

/* --- putting ---------------------------------------------------------------------------------- */

static enum error_code put(struct store *store, const char *name, struct source *source,
                           struct error *error) {
    enum error_code code = check_writable(store, error);
    code = code == ERROR_NONE ? check_name(name, error) : code;
    if (code != ERROR_NONE || store->secret.size == 0) {
        return code != ERROR_NONE ? code : store->kind->put(store, name, source, error);
    }
    struct seal_source seal;
    code = seal_source_init(&seal, source, store->secret, name, error);
    code = code == ERROR_NONE ? store->kind->put(store, name, &seal.source, error) : code;
    seal_source_free(&seal);
    return code;
}

enum error_code store_put(struct store *store, const char *name, struct slice data,
                          struct error *error) {
    struct memory_source memory;
    memory_source_init(&memory, data);
    return put(store, name, &memory.source, error);
}

enum error_code store_put_file(struct store *store, const char *name, const char *path,
                               struct error *error) {
    struct file_source file;
    enum error_code code = file_source_open(&file, path, error);
    if (code != ERROR_NONE) {
        return code;
    }
    code = put(store, name, &file.source, error);
    file_source_close(&file);
    return code;
}

enum error_code store_copy(struct store *store, const char *from, const char *to,
                           struct error *error) {
    enum error_code code = check_writable(store, error);
    code = code == ERROR_NONE ? check_name(from, error) : code;
    code = code == ERROR_NONE ? check_name(to, error) : code;
    return code == ERROR_NONE ? store->kind->copy(store, from, to, error) : code;
}

/* --- getting ---------------------------------------------------------------------------------- */

/* A sink for targets without a key. It rejects a file that starts with the encryption header. */
struct plain_sink {
    struct sink sink;
    struct sink *to;
    bool begun;
};

static enum error_code write_plain(struct sink *sink, struct slice data, struct error *error) {
    struct plain_sink *plain = (struct plain_sink *)sink;
    if (!plain->begun && seal_is_encrypted(data)) {
        return error_set(error, ERROR_MISMATCH,
                         "it is encrypted, but no key is configured (key_file)");
    }
    plain->begun = plain->begun || data.size > 0;
    return plain->to->write(plain->to, data, error);
}

static enum error_code get_checked(struct store *store, const char *name, struct sink *sink,
                                   struct error *error) {
    if (store->secret.size == 0) {
        struct plain_sink plain = {.sink = {.write = write_plain}, .to = sink};
        return store->kind->get(store, name, &plain.sink, error);
    }
    struct seal_sink seal;
    seal_sink_init(&seal, sink, store->secret, name);
    enum error_code code = store->kind->get(store, name, &seal.sink, error);
    code = code == ERROR_NONE ? seal_sink_finish(&seal, error) : code;
    seal_sink_free(&seal);
    return code;
}

static enum error_code get(struct store *store, const char *name, struct sink *sink,
                           struct error *error) {
    enum error_code code = check_name(name, error);
    if (code != ERROR_NONE) {
        return code;
    }
    code = get_checked(store, name, sink, error);
    if (code == ERROR_CORRUPT || code == ERROR_MISMATCH || code == ERROR_TOOBIG) {
        (void)error_wrap(error, "%s", name); /* its result is not `code` if `error` is NULL */
    }
    return code;
}

enum error_code store_get(struct store *store, const char *name, size_t size_max,
                          struct buffer *data, struct error *error) {
    size_t before = data->size;
    struct memory_sink memory;
    memory_sink_init(&memory, data, size_max);
    enum error_code code = get(store, name, &memory.sink, error);
    if (code != ERROR_NONE) {
        data->size = before;
    }
    return code;
}

/* A sink that aborts the transfer once it has the requested bytes. */
struct first_bytes_sink {
    struct sink sink;
    struct buffer *to;
    size_t left;
};

static enum error_code write_first_bytes(struct sink *sink, struct slice data,
                                         struct error *error) {
    struct first_bytes_sink *first = (struct first_bytes_sink *)sink;
    size_t size = data.size < first->left ? data.size : first->left;
    buffer_append_slice(first->to, slice_make(data.data, size));
    first->left -= size;
    return first->left > 0 ? ERROR_NONE
                           : error_set(error, ERROR_TOOBIG,
                                       "the read stopped after the requested number of bytes");
}

enum error_code store_get_first_bytes(struct store *store, const char *name, size_t size,
                                      struct buffer *data, struct error *error) {
    size_t before = data->size;
    struct first_bytes_sink first = {
        .sink = {.write = write_first_bytes}, .to = data, .left = size};
    enum error_code code = get(store, name, &first.sink, error);
    if (code == ERROR_TOOBIG && first.left == 0) {
        return ERROR_NONE;
    }
    if (code != ERROR_NONE) {
        data->size = before;
    }
    return code;
}

enum error_code store_get_file(struct store *store, const char *name, const char *path,
                               struct error *error) {
    struct file_sink sink;
    int file = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (file < 0) {
        return stream_error(error, errno, "make", path);
    }
    file_sink_init(&sink, path, file);
    enum error_code code = get(store, name, &sink.sink, error);
    if (code == ERROR_NONE && fs_sync(file) != 0) {
        code = stream_error(error, errno, "sync", path);
    }
    close(file);
    if (code != ERROR_NONE) {
        (void)fs_unlink(path);
    }
    return code;
}

/* --- listing and removing --------------------------------------------------------------------- */

void store_list_add(struct store_list *list, const char *name, size_t name_size, uint64_t size) {
    if ((list->n & (list->n - 1)) == 0) { /* full at each power of two */
        size_t room = list->n == 0 ? 1 : 2 * list->n;
        list->entries = mem_realloc(list->entries, room * sizeof list->entries[0]);
    }
    char *copy = slice_dup(slice_make(name, name_size));
    list->entries[list->n++] = (struct store_entry){.name = copy, .size = size};
}

static int compare(const void *a, const void *b) {
    return strcmp(((const struct store_entry *)a)->name, ((const struct store_entry *)b)->name);
}

/* The pages of an S3 listing may overlap. The list must be sorted and not empty. */
static void remove_duplicates(struct store_list *list) {
    size_t n = 1;
    for (size_t i = 1; i < list->n; i++) {
        if (compare(&list->entries[n - 1], &list->entries[i]) == 0) {
            mem_free(list->entries[i].name);
        } else {
            list->entries[n++] = list->entries[i];
        }
    }
    list->n = n;
}

enum error_code store_list(struct store *store, const char *prefix, struct store_list *list,
                           struct error *error) {
    *list = (struct store_list){0};
    enum error_code code = store->kind->list(store, prefix, list, error);
    if (list->n > 1) {
        qsort(list->entries, list->n, sizeof list->entries[0], compare);
        remove_duplicates(list);
    }
    return code;
}

void store_list_free(struct store_list *list) {
    for (size_t i = 0; i < list->n; i++) {
        mem_free(list->entries[i].name);
    }
    mem_free(list->entries);
    *list = (struct store_list){0};
}

enum error_code store_reclaim_space(struct store *store, const char *prefix, struct error *error) {
    enum error_code code = check_writable(store, error);
    return code == ERROR_NONE && store->kind->reclaim_space != NULL
               ? store->kind->reclaim_space(store, prefix, error)
               : code;
}

enum error_code store_remove_all(struct store *store, const struct store_list *list,
                                 struct error *error) {
    enum error_code code = check_writable(store, error);
    for (size_t i = 0; i < list->n && code == ERROR_NONE; i++) {
        code = check_name(list->entries[i].name, error);
    }
    return code == ERROR_NONE && list->n > 0 ? store->kind->remove(store, list, error) : code;
}

enum error_code store_remove(struct store *store, const char *name, struct error *error) {
    struct store_list one = {0};
    store_list_add(&one, name, strlen(name), 0);
    enum error_code code = store_remove_all(store, &one, error);
    store_list_free(&one);
    return code;
}

const char *store_unreclaimed_warning(const struct store *store) {
    return store->kind->unreclaimed_warning != NULL ? store->kind->unreclaimed_warning(store)
                                                    : NULL;
}
