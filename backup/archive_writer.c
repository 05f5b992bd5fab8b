#include "backup/archive_writer.h"

#include <openssl/rand.h>
#include <stdio.h>

#include "base/mem.h"

enum {
    JOIN_LEVEL_MAX = 3,
    JOIN_LEVEL_MASK = 7 /* mask of the ID bits that encode the join level */
};

struct archive_piece_file {
    struct archived archived;
    uint32_t id;
    char name[ARCHIVED_DIR_SIZE + ARCHIVE_NAME_SIZE];
};

/* --- files ------------------------------------------------------------------------------------ */

static void free_piece(struct archive_piece_file *piece) {
    archived_free(&piece->archived);
    mem_free(piece);
}

static unsigned join_level_of(const struct archive_piece_file *piece) {
    return (piece->id & JOIN_LEVEL_MASK) / 2;
}

/* Returns true if a file will not be joined again. */
static bool is_final_file(uint32_t id, uint64_t size) {
    return (id & 1) != 0 || (id & JOIN_LEVEL_MASK) / 2 >= JOIN_LEVEL_MAX ||
           size >= ARCHIVE_JOIN_TARGET_BYTES;
}

static bool piece_is_final(const struct archive_piece_file *piece) {
    return is_final_file(piece->id, piece->archived.bytes.size);
}

/* Drops the `n` oldest files from memory. They remain in the store. */
static void evict_oldest_pieces(struct archive_writer *writer, unsigned n) {
    for (unsigned i = 0; i < n; i++) {
        free_piece(writer->pieces[i]);
    }
    writer->n -= n;
    memmove(writer->pieces, writer->pieces + n, writer->n * sizeof writer->pieces[0]);
}

/* --- joining ---------------------------------------------------------------------------------- */

/* Appends the entries of `next` that follow part->last, and advances it. Returns false if there is
 * a gap. */
static bool add_part(struct archive_part *part, const struct archive_part *next,
                     struct buffer *entries) {
    struct reader reader = reader_make(next->entries);
    struct archive_entry entry;
    if (next->contiguous_from != part->contiguous_from || next->first > part->last + 1) {
        return false;
    }
    part->covered_ms = next->covered_ms > part->covered_ms ? next->covered_ms : part->covered_ms;
    while (part->last < next->last) {
        struct slice rest = reader.rest;
        if (archive_next_entry(&reader, &entry, NULL) != ERROR_NONE) {
            return false;
        }
        if (entry.index == part->last + 1) {
            buffer_append(entries, rest.data, rest.size - reader.rest.size);
            part->last++;
        }
    }
    return true;
}

/* Adds the shards that first appear in `later`, which splits have created. */
static void add_shards(struct archive_file *file, const struct archive_file *later) {
    for (; file->n_shards < later->n_shards; file->n_shards++) {
        file->parts[file->n_shards] = later->parts[file->n_shards];
    }
}

/* Encodes several files as one. Returns false if their entries are not contiguous. */
static bool join_entries(struct archive_piece_file *const *pieces, unsigned n,
                         struct buffer *bytes) {
    struct archive_file *file = mem_dup(&pieces[0]->archived.file, sizeof pieces[0]->archived.file);
    for (unsigned i = 1; i < n; i++) {
        add_shards(file, &pieces[i]->archived.file);
    }
    struct buffer *entries = mem_zalloc(file->n_shards, sizeof *entries);
    bool good = true;
    for (unsigned shard = 0; shard < file->n_shards; shard++) {
        struct archive_part *part = &file->parts[shard];
        part->last = part->first - 1;
        for (unsigned i = 0; i < n && good; i++) {
            const struct archive_file *next = &pieces[i]->archived.file;
            good = shard >= next->n_shards || add_part(part, &next->parts[shard], &entries[shard]);
        }
        part->entries = buffer_slice(&entries[shard]);
    }
    if (good) {
        archive_write(file, bytes);
    }
    for (unsigned i = 0; i < file->n_shards; i++) {
        buffer_free(&entries[i]);
    }
    mem_free(entries);
    mem_free(file);
    return good;
}

/* Stores a file and takes ownership of `bytes`. Returns NULL on failure. */
static struct archive_piece_file *put(struct archive_writer *writer, struct buffer *bytes,
                                      uint64_t number, uint32_t id, struct error *error) {
    struct archive_piece_file *piece = mem_zalloc(1, sizeof *piece);
    int length = snprintf(piece->name, sizeof piece->name, "%s", writer->dir);
    archive_name(piece->name + length, number, id);
    piece->id = id;
    piece->archived.bytes = *bytes;
    *bytes = (struct buffer){0};
    struct slice all = buffer_slice(&piece->archived.bytes);
    enum error_code code = archive_read(all, &piece->archived.file, error);
    code = code == ERROR_NONE ? store_put(writer->store, piece->name, all, error) : code;
    if (code != ERROR_NONE) {
        free_piece(piece);
        return NULL;
    }
    return piece;
}

static enum error_code read_back(struct store *store, const struct archive_piece_file *piece,
                                 struct error *error) {
    struct buffer stored = {0};
    struct slice written = buffer_slice(&piece->archived.bytes);
    enum error_code code = store_get(store, piece->name, written.size, &stored, error);
    if (code == ERROR_NONE && !slice_equal(buffer_slice(&stored), written)) {
        code = error_set(error, ERROR_CORRUPT,
                         "%s differs from what was written; check the storage of the backup target",
                         piece->name);
    }
    buffer_free(&stored);
    return code;
}

/* Joins `n` files, starting at position `at`. */
static enum error_code join_files(struct archive_writer *writer, unsigned at, unsigned n,
                                  struct error *error) {
    struct archive_piece_file **pieces = writer->pieces + at;
    struct buffer bytes = {0};
    unsigned level = 0;
    for (unsigned i = 0; i < n; i++) {
        level = join_level_of(pieces[i]) > level ? join_level_of(pieces[i]) : level;
    }
    if (!join_entries(pieces, n, &bytes)) { /* a gap, or two archivers at once */
        evict_oldest_pieces(writer, at + 1);
        return ERROR_NONE;
    }
    struct archive_piece_file *joined =
        put(writer, &bytes, pieces[0]->archived.file.number,
            writer->id + 2 * (level < JOIN_LEVEL_MAX ? level + 1 : JOIN_LEVEL_MAX), error);
    if (joined == NULL) {
        return error->code;
    }
    if (read_back(writer->store, joined, error) != ERROR_NONE) {
        /* The inputs stay. The next attempt removes this file if that fails now. */
        store_list_add(&writer->joined, joined->name, strlen(joined->name), 0);
        (void)store_remove(writer->store, joined->name, NULL);
        free_piece(joined);
        return error->code;
    }
    for (unsigned i = 0; i < n; i++) {
        store_list_add(&writer->joined, pieces[i]->name, strlen(pieces[i]->name), 0);
        free_piece(pieces[i]);
    }
    pieces[0] = joined;
    memmove(pieces + 1, pieces + n, (writer->n - at - n) * sizeof *pieces);
    writer->n -= n - 1;
    return ERROR_NONE;
}

/* Returns how many of the `n` oldest files to join now, and sets *at to the first. With `ends`,
 * files of different levels are joined too. */
static unsigned pick_files_to_join(const struct archive_writer *writer, unsigned n, bool ends,
                                   unsigned *at) {
    unsigned alike = 1;
    *at = 0;
    if (n < 2 || ends) {
        return n < 2 ? 0 : n < ARCHIVE_JOIN_INPUTS_MAX ? n : (unsigned)ARCHIVE_JOIN_INPUTS_MAX;
    }
    while (alike < n && alike < ARCHIVE_JOIN_INPUTS_MAX &&
           join_level_of(writer->pieces[n - 1 - alike]) == join_level_of(writer->pieces[n - 1])) {
        alike++;
    }
    *at = n - alike;
    return alike == ARCHIVE_JOIN_INPUTS_MAX ? alike : 0;
}

/* A join cannot span a final file, so this forgets that file and all older ones. */
static void evict_final_pieces(struct archive_writer *writer) {
    for (unsigned i = writer->n; i-- > 1;) {
        if (piece_is_final(writer->pieces[i - 1])) {
            evict_oldest_pieces(writer, i);
            return;
        }
    }
}

/* Returns true if all files except the newest should be joined now: they have reached the size or
 * count limit, or the newest file is final. */
static bool is_full(const struct archive_writer *writer) {
    uint64_t size = 0;
    for (unsigned i = 0; i + 1 < writer->n; i++) {
        size += writer->pieces[i]->archived.bytes.size;
    }
    return size >= ARCHIVE_JOIN_TARGET_BYTES || writer->n == ARCHIVE_CACHED_FILES_MAX ||
           (writer->n > 0 && piece_is_final(writer->pieces[writer->n - 1]));
}

static enum error_code remove_joined(struct archive_writer *writer, struct error *error) {
    enum error_code code = store_remove_all(writer->store, &writer->joined, error);
    if (code == ERROR_NONE) {
        store_list_free(&writer->joined);
    }
    return code;
}

enum error_code archive_writer_join(struct archive_writer *writer, struct error *error) {
    evict_final_pieces(writer);
    bool ends = is_full(writer);
    enum error_code code = remove_joined(writer, error);
    while (code == ERROR_NONE && writer->n > 1) {
        unsigned at;
        unsigned old = writer->n - 1; /* the newest one stays */
        unsigned n = pick_files_to_join(writer, old, ends, &at);
        if (n == 0) {
            evict_oldest_pieces(writer, ends ? old : 0);
            break;
        }
        code = join_files(writer, at, n, error);
        code = code == ERROR_NONE ? remove_joined(writer, error) : code;
        evict_final_pieces(writer);
    }
    return code;
}

/* --- writing ---------------------------------------------------------------------------------- */

enum error_code archive_writer_put(struct archive_writer *writer, const struct archive_file *file,
                                   struct error *error) {
    struct buffer bytes = {0};
    archive_write(file, &bytes);
    struct archive_piece_file *piece = put(writer, &bytes, file->number, writer->id, error);
    if (piece == NULL) {
        return error->code;
    }
    if (writer->n == ARCHIVE_CACHED_FILES_MAX) { /* joins have been failing for a long time */
        evict_oldest_pieces(writer, 1);
    }
    writer->pieces[writer->n++] = piece;
    return ERROR_NONE;
}

/* --- opening ---------------------------------------------------------------------------------- */

/* Advances each shard's resume position to the end of `file`. All earlier entries are archived
 * too. */
static void advance_resume_positions(struct archive_file *last, const struct archive_file *file) {
    add_shards(last, file);
    for (unsigned i = 0; i < file->n_shards; i++) {
        struct archive_part *part = &last->parts[i];
        const struct archive_part *found = &file->parts[i];
        if (found->last >= part->last) {
            *part = (struct archive_part){.contiguous_from = found->contiguous_from,
                                          .first = found->last + 1,
                                          .last = found->last,
                                          .covered_ms = found->covered_ms};
        }
    }
}

/* Reads a file and inserts it before those already loaded. */
static enum error_code read_older(struct archive_writer *writer, const struct store_entry *entry,
                                  uint64_t cluster_id, struct archive_file *last,
                                  struct error *error) {
    struct archive_piece_file *piece = mem_zalloc(1, sizeof *piece);
    uint64_t number;
    (void)archive_parse_name(strrchr(entry->name, '/') + 1, &number, &piece->id);
    snprintf(piece->name, sizeof piece->name, "%s", entry->name);
    enum error_code code =
        archived_get(writer->store, entry->name, cluster_id, &piece->archived, error);
    if (code != ERROR_NONE) {
        free_piece(piece);
        return code;
    }
    if (writer->n == 0) {
        *last = piece->archived.file;
    }
    advance_resume_positions(last, &piece->archived.file);
    memmove(writer->pieces + 1, writer->pieces, writer->n * sizeof writer->pieces[0]);
    writer->pieces[0] = piece;
    writer->n++;
    return code;
}

/* Reads several of the newest files, skipping corrupt ones. With two concurrent archivers, the
 * newest file may not contain the newest entries. */
static enum error_code read_newest(struct archive_writer *writer, const struct store_list *list,
                                   uint64_t cluster_id, struct archive_file *last,
                                   struct error *error) {
    enum { FILES_TO_READ_MIN = 4 };
    enum error_code code = ERROR_MISSING;
    uint64_t size = 0;
    for (size_t i = list->n;
         i-- > 0 && writer->n < ARCHIVE_CACHED_FILES_MAX - ARCHIVE_JOIN_INPUTS_MAX;) {
        const struct store_entry *entry = &list->entries[i];
        size += entry->size;
        if (writer->n >= FILES_TO_READ_MIN &&
            (size >= 2 * ARCHIVE_JOIN_TARGET_BYTES || piece_is_final(writer->pieces[0]))) {
            break;
        }
        enum error_code own = read_older(writer, entry, cluster_id, last, error);
        if (own != ERROR_NONE && own != ERROR_MISSING && own != ERROR_CORRUPT) {
            return own;
        }
        code = own == ERROR_NONE || code != ERROR_NONE ? own : code;
    }
    return code;
}

enum error_code archive_writer_open(struct archive_writer *writer, struct store *store,
                                    const char *dir, const struct store_list *list,
                                    uint64_t cluster_id, struct archive_file *last,
                                    struct error *error) {
    uint32_t unused;
    *writer = (struct archive_writer){.store = store};
    memset(last, 0, sizeof *last);
    snprintf(writer->dir, sizeof writer->dir, "%s", dir);
    do {
        if (RAND_bytes((uint8_t *)&writer->id, sizeof writer->id) != 1) {
            return error_set(error, ERROR_IO,
                             "cannot get random bytes from OpenSSL's random number generator");
        }
        writer->id &= ~(uint32_t)JOIN_LEVEL_MASK;
    } while (writer->id == 0);
    enum error_code code = read_newest(writer, list, cluster_id, last, error);
    last->number = 0;
    if (list->n > 0) {
        const char *name = list->entries[list->n - 1].name;
        (void)archive_parse_name(strrchr(name, '/') + 1, &last->number, &unused);
    }
    return code;
}

void archive_writer_close(struct archive_writer *writer) {
    evict_oldest_pieces(writer, writer->n);
    store_list_free(&writer->joined);
}
