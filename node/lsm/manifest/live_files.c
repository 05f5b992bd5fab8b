/* The files of the rows: their names, which are open, and how they go. */
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "node/lsm/lsm_internal.h"
#include "os/files.h"

static const char *const kind_names[] = {[FILE_ROWS] = "-rows-", [FILE_VALUES] = "-values-"};

char *rows_file_path(const struct rows *rows, enum file_kind kind, uint64_t number) {
    return bundle_path(rows->path, kind, number);
}

uint64_t rows_next_file(struct rows *rows) {
    pthread_mutex_lock(&rows->lock);
    uint64_t number = ++rows->last_file;
    pthread_mutex_unlock(&rows->lock);
    return number;
}

static uint64_t left_of(uint64_t most, uint64_t taken) {
    return most > taken ? most - taken : 0;
}

/* Files keep what they got. The oldest run leaves room for the newer ones, which are asked first
 * and mostly in vain; its own filters spare only looks for keys that are nowhere. */
static struct sorted_room room_of(struct rows *rows, bool is_oldest) {
    pthread_mutex_lock(&rows->lock);
    uint64_t most = rows->options.filter_bytes;
    uint64_t taken = rows->filter_bytes;
    pthread_mutex_unlock(&rows->lock);
    return (struct sorted_room){.index_bytes = left_of(is_oldest ? most - most / 8 : most, taken),
                                .all_bytes = left_of(is_oldest ? most / 2 : most, taken)};
}

void rows_allow_filters(struct rows *rows, uint64_t bytes) {
    pthread_mutex_lock(&rows->lock);
    rows->options.filter_bytes = bytes;
    pthread_mutex_unlock(&rows->lock);
}

static enum error_code open_legacy(const struct rows *rows, const char *path, uint64_t checksum,
                                   struct sorted_file *file, struct error *error) {
    enum error_code code = old_table_open(file, path, error);
    /* Clients wait while the child of a split opens, and its parent has checked the same file. */
    if (code == ERROR_NONE && !rows->options.defers_filters) {
        code = old_table_check(path, &checksum, error);
    }
    file->about.salt = checksum;
    if (code != ERROR_NONE) {
        sorted_close(file);
    }
    return code;
}

enum error_code rows_open_file(struct rows *rows, uint64_t number, uint64_t salt, bool is_oldest,
                               struct row_file **file, struct error *error) {
    char *path = rows_file_path(rows, FILE_ROWS, number);
    struct row_file *opened = mem_zalloc(1, sizeof *opened);
    opened->number = number;
    opened->refs = 1;
    opened->lacks_filter = rows->options.defers_filters && number != OLD_FORM;
    const struct sorted_room none = {0};
    const struct sorted_room room = opened->lacks_filter ? none : room_of(rows, is_oldest);
    enum error_code code = ERROR_NONE;
    if (number == OLD_FORM) {
        code = open_legacy(rows, path, salt, &opened->rows, error);
    } else if (!rows_take_spare(rows, path, salt, &opened->rows)) {
        code = sorted_open(&opened->rows, path, salt, room, error);
    }
    mem_free(path);
    *file = NULL;
    if (code != ERROR_NONE) {
        mem_free(opened);
        return code;
    }
    if (number != OLD_FORM) {
        sorted_use_cache(&opened->rows, rows->options.files);
    }
    pthread_mutex_lock(&rows->lock);
    rows->filter_bytes += sorted_memory(&opened->rows);
    pthread_mutex_unlock(&rows->lock);
    *file = opened;
    return ERROR_NONE;
}

/* Damage is left to be found by who reads there. */
bool rows_load_filter(struct rows *rows) {
    const struct row_list *list = rows->list;
    unsigned i = rows->may_lack_filters ? 0 : list->n_parts;
    while (i < list->n_parts && !list->parts[i].file->lacks_filter) {
        i++;
    }
    if (i == list->n_parts) {
        rows->may_lack_filters = false;
        return false;
    }
    struct row_file *file = list->parts[i].file;
    file->lacks_filter = false;
    (void)sorted_load_filter(&file->rows, room_of(rows, i >= list->runs[list->n_runs - 1]), NULL);
    pthread_mutex_lock(&rows->lock);
    rows->filter_bytes += sorted_memory(&file->rows);
    pthread_mutex_unlock(&rows->lock);
    return true;
}

void rows_note_written(struct rows *rows, uint64_t bytes) {
    pthread_mutex_lock(&rows->lock);
    rows->written_bytes += bytes;
    pthread_mutex_unlock(&rows->lock);
}

struct row_file *rows_value_file_new(uint64_t number, struct value_about about) {
    struct row_file *file = mem_zalloc(1, sizeof *file);
    file->number = number;
    file->refs = 1;
    file->values = about;
    return file;
}

enum error_code rows_open_values(struct rows *rows, struct row_file *file, struct error *error) {
    char *path = rows_file_path(rows, FILE_VALUES, file->number);
    enum error_code code = ERROR_NONE;
    if (rows->options.defers_filters && file->number != OLD_FORM) {
        value_open_lazily(&file->value_file, path, file->values.salt, rows->options.files);
    } else if ((code = value_open(&file->value_file, path, file->values.salt, error)) ==
               ERROR_NONE) {
        value_use_cache(&file->value_file, rows->options.files);
    }
    mem_free(path);
    return code;
}

/* ---- removing ---- */

static void bury_one(struct rows *rows, struct row_file *file) {
    enum file_kind kind = file->values.last != 0 ? FILE_VALUES : FILE_ROWS;
    ASSERT(file->refs == 0);
    bool is_reusable = kind == FILE_ROWS && file->number != OLD_FORM;
    uint64_t reusable_bytes = is_reusable ? file->rows.about.bytes : 0;
    pthread_mutex_lock(&rows->lock);
    rows->filter_bytes -= sorted_memory(&file->rows);
    pthread_mutex_unlock(&rows->lock);
    sorted_close(&file->rows);
    value_close(&file->value_file);
    /* The file must be unmapped first: another thread may truncate or recycle it at once. */
    if (file->is_dropped) {
        rows_remove_later(rows, rows_file_path(rows, kind, file->number), reusable_bytes);
    }
    buffer_free(&file->dead);
    due_positions_free(&file->due);
    mem_free(file);
}

void rows_bury(struct rows *rows, struct row_file *gone) {
    while (gone != NULL) {
        struct row_file *next = gone->next;
        bury_one(rows, gone);
        gone = next;
    }
}

void rows_drop_change(struct rows *rows, struct list_change *change) {
    struct row_file *gone = NULL;
    for (unsigned i = 0; i < change->n_files; i++) {
        change->files[i]->is_dropped = true;
    }
    for (unsigned i = 0; i < change->n_values; i++) {
        change->values[i]->is_dropped = true;
    }
    pthread_mutex_lock(&rows->lock);
    list_change_free(change, &gone);
    pthread_mutex_unlock(&rows->lock);
    rows_bury(rows, gone);
}

void rows_close_gone(struct rows *rows) {
    pthread_mutex_lock(&rows->lock);
    struct row_file *gone = rows->gone;
    rows->gone = NULL;
    pthread_mutex_unlock(&rows->lock);
    rows_bury(rows, gone);
}

/* The files of the manifest, for binary search. */
struct listed_files {
    struct rows *rows;
    uint64_t *ids;
    size_t n;
};

static uint64_t id_of(enum file_kind kind, uint64_t number) {
    return number << 1 | (kind == FILE_VALUES);
}

static int compare_ids(const void *a, const void *b) {
    const uint64_t *x = a;
    const uint64_t *y = b;
    return (*x > *y) - (*x < *y);
}

static bool is_listed(const struct listed_files *listed, enum file_kind kind, uint64_t number) {
    uint64_t id = id_of(kind, number);
    return bsearch(&id, listed->ids, listed->n, sizeof id, compare_ids) != NULL;
}

/* False: no file with rows or values has such a name. */
static bool parse_name(const char *suffix, enum file_kind *kind, uint64_t *number) {
    for (*kind = FILE_ROWS; *kind <= FILE_VALUES; (*kind)++) {
        size_t size = strlen(kind_names[*kind]);
        if (strncmp(suffix, kind_names[*kind], size) == 0 && suffix[size] != '\0') {
            *number = strtoull(suffix + size, NULL, 10);
            return true;
        }
    }
    return false;
}

static enum error_code check_name(void *data, const char *path, struct error *error) {
    const struct listed_files *listed = data;
    struct rows *rows = listed->rows;
    enum file_kind kind;
    uint64_t number;
    (void)error;
    if (!parse_name(path + strlen(rows->path), &kind, &number)) {
        return ERROR_NONE;
    }
    rows->last_file = number > rows->last_file ? number : rows->last_file;
    if (is_listed(listed, kind, number)) {
        return ERROR_NONE;
    }
    if (number == OLD_FORM) {
        (void)files_remove(path, "", NULL); /* another one may take the name soon */
    } else {
        rows_remove_later(rows, mem_strdup(path), 0);
    }
    return ERROR_NONE;
}

void rows_figures(struct rows *rows, struct rows_figures *figures) {
    pthread_mutex_lock(&rows->lock);
    const struct row_list *list = rows->list;
    *figures = (struct rows_figures){.runs = list->n_runs,
                                     .files = list->n_parts + list->n_values,
                                     .filter_bytes = rows->filter_bytes,
                                     .written_bytes = rows->written_bytes};
    for (unsigned i = 0; i < list->n_parts; i++) {
        figures->file_bytes += list->parts[i].file->rows.about.bytes;
    }
    for (unsigned i = 0; i < list->n_values; i++) {
        figures->file_bytes += list->values[i]->values.value_bytes;
    }
    pthread_mutex_unlock(&rows->lock);
}

enum error_code rows_remove_unlisted(struct rows *rows, struct error *error) {
    const struct row_list *list = rows->list;
    struct listed_files listed = {.rows = rows};
    listed.ids = mem_zalloc(list->n_parts + list->n_values + 1, sizeof *listed.ids);
    for (unsigned i = 0; i < list->n_parts; i++) {
        listed.ids[listed.n++] = id_of(FILE_ROWS, list->parts[i].file->number);
    }
    for (unsigned i = 0; i < list->n_values; i++) {
        listed.ids[listed.n++] = id_of(FILE_VALUES, list->values[i]->number);
    }
    qsort(listed.ids, listed.n, sizeof *listed.ids, compare_ids);
    enum error_code code = files_visit(rows->path, "-", check_name, &listed, error);
    mem_free(listed.ids);
    return code;
}

enum error_code rows_remove_files(const char *path, struct error *error) {
    struct row_list none = {0};
    struct rows rows = {.path = mem_strdup(path), .list = &none};
    int rc = pthread_mutex_init(&rows.lock, NULL);
    ASSERT(rc == 0);
    enum error_code code = rows_remove_unlisted(&rows, error);
    while (rows_remove_piece(&rows, 0)) {
    }
    (void)pthread_mutex_destroy(&rows.lock);
    mem_free(rows.path);
    return code;
}

struct move {
    const char *from;
    const char *to;
    enum error_code (*how)(const char *from, const char *to, struct error *error);
};

static enum error_code move_one(void *data, const char *path, struct error *error) {
    const struct move *move = data;
    enum file_kind kind;
    uint64_t number;
    if (!parse_name(path + strlen(move->from), &kind, &number)) {
        return ERROR_NONE;
    }
    char *to = bundle_path(move->to, kind, number);
    enum error_code code = move->how(path, to, error);
    mem_free(to);
    return code;
}

static enum error_code move_all(struct move move, struct error *error) {
    enum error_code code = files_visit(move.from, "-", move_one, &move, error);
    return code == ERROR_NONE ? files_sync_directory_of(move.to, error) : code;
}

enum error_code rows_move_files(const char *from, const char *to, struct error *error) {
    return move_all((struct move){.from = from, .to = to, .how = files_rename}, error);
}

enum error_code rows_share_files(const char *from, const char *to, struct error *error) {
    return move_all((struct move){.from = from, .to = to, .how = files_share}, error);
}

enum error_code rows_read_apart(struct rows *rows, uint64_t number, struct buffer *value,
                                struct error *error) {
    struct row_file *file = row_list_value_file(rows->list, number);
    return file != NULL ? value_read(&file->value_file, number, value, error)
                        : error_set(error, ERROR_CORRUPT,
                                    "%s: no file has value %llu; rebuild this shard from its peers",
                                    rows->path, (unsigned long long)number);
}

bool rows_is_cleared(const struct rows *rows, uint64_t project, uint64_t epoch) {
    return clears_have(&rows->cleared, project, epoch) ||
           clears_have(&rows->leaving_clears, project, epoch) ||
           clears_have(&rows->clears, project, epoch);
}
