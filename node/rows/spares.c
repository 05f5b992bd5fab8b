/* Files that are opened ahead for the child of a split, whose clients would wait for each. */
#include <sys/stat.h>

#include "node/rows/rows_internal.h"

struct spare {
    uint64_t number; /* 0: taken, or it could not be opened */
    ino_t inode;
    struct sorted_file rows; /* one of the two */
    struct value_file values;
};

struct rows_spares {
    struct spare *items;
    unsigned n;
};

static struct spare open_spare(const struct rows *rows, const struct row_file *file,
                               enum file_kind kind) {
    const struct sorted_room none = {0};
    char *path = rows_file_path(rows, kind, file->number);
    struct spare spare = {0};
    struct stat info;
    enum error_code code = kind == FILE_ROWS
                               ? sorted_open(&spare.rows, path, file->rows.about.salt, none, NULL)
                               : value_open(&spare.values, path, file->values.salt, NULL);
    if (code == ERROR_NONE && stat(path, &info) == 0) {
        spare.number = file->number;
        spare.inode = info.st_ino;
    }
    mem_free(path);
    return spare;
}

struct rows_spares *rows_open_spares(struct rows *rows) {
    struct rows_spares *spares = mem_zalloc(1, sizeof *spares);
    struct row_file *gone = NULL;
    pthread_mutex_lock(&rows->lock);
    struct row_list *list = rows->list;
    list->refs++;
    pthread_mutex_unlock(&rows->lock);
    spares->items = mem_zalloc(list->n_parts + list->n_values, sizeof *spares->items);
    for (unsigned i = 0; i < list->n_parts + list->n_values; i++) {
        bool has_rows = i < list->n_parts;
        const struct row_file *file =
            has_rows ? list->parts[i].file : list->values[i - list->n_parts];
        if (file->number != OLD_FORM) {
            spares->items[spares->n++] = open_spare(rows, file, has_rows ? FILE_ROWS : FILE_VALUES);
        }
    }
    pthread_mutex_lock(&rows->lock);
    row_list_unref(list, &gone);
    pthread_mutex_unlock(&rows->lock);
    rows_bury(rows, gone);
    return spares;
}

void rows_spares_free(struct rows_spares *spares) {
    if (spares == NULL) {
        return;
    }
    for (unsigned i = 0; i < spares->n; i++) {
        sorted_close(&spares->items[i].rows);
        value_close(&spares->items[i].values);
    }
    mem_free(spares->items);
    mem_free(spares);
}

/* The same bytes are not enough: where `path` is a copy, or a snapshot has brought the file again,
 * the parent cuts the one that is open. */
static struct spare *find(const struct rows *rows, const char *path, uint64_t number) {
    const struct rows_spares *spares = rows->options.spares;
    struct stat info;
    for (unsigned i = 0; spares != NULL && number != OLD_FORM && i < spares->n; i++) {
        struct spare *spare = &spares->items[i];
        if (spare->number == number) {
            return stat(path, &info) == 0 && info.st_ino == spare->inode ? spare : NULL;
        }
    }
    return NULL;
}

static void take(struct spare *spare, struct database *file, const char *path) {
    mem_free(file->path);
    file->path = mem_strdup(path);
    *spare = (struct spare){0};
}

bool rows_take_spare(const struct rows *rows, const char *path, uint64_t number,
                     struct sorted_file *file) {
    struct spare *spare = find(rows, path, number);
    if (spare != NULL) {
        *file = spare->rows;
        take(spare, &file->file, path);
    }
    return spare != NULL;
}

bool rows_take_spare_values(const struct rows *rows, const char *path, uint64_t number,
                            struct value_file *file) {
    struct spare *spare = find(rows, path, number);
    if (spare != NULL) {
        *file = spare->values;
        take(spare, &file->file, path);
    }
    return spare != NULL;
}
