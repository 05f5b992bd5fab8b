/* Writing an SSTable. */
#include <stdlib.h>

#include "base/assert.h"
#include "base/checked.h"
#include "base/crc32c.h"
#include "base/threshold.h"
#include "node/lsm/sstable/sstable_internal.h"
#include "os/throttle.h"

enum { FILTER_BITS = 16, OLDEST_FILTER_BITS = 10 };
/* The writer yields the CPU after this many blocks. A client's write passes through several threads
 * on each node, and could otherwise wait a full time slice at each. */
enum { TURN_BLOCKS = SSTABLE_SLICE_BYTES / BLOCK_PAGE_SIZE };

static const char numbered[] = "(id INTEGER PRIMARY KEY, data BLOB NOT NULL)";

void sstable_meta_free(struct sstable_meta *meta) {
    buffer_free(&meta->first);
    buffer_free(&meta->last);
}

enum error_code sstable_writer_begin(struct sstable_writer *writer, const char *path,
                                     struct error *error) {
    *writer = (struct sstable_writer){0};
    sqlite3_randomness(sizeof writer->meta.salt, &writer->meta.salt);
    writer->block.salt = writer->meta.salt;
    return btree_writer_begin(&writer->file, path, error);
}

static void put_numbered(struct sstable_writer *writer, uint64_t id, struct slice data) {
    const struct column columns[] = {{.kind = COLUMN_NULL}, {.kind = COLUMN_BLOB, .bytes = data}};
    btree_writer_add(&writer->file, id, columns, 2);
}

static unsigned filter_bits(const struct sstable_writer *writer) {
    return writer->is_oldest ? OLDEST_FILTER_BITS : FILTER_BITS;
}

static uint64_t expected_bytes(const struct sstable_writer *writer) {
    enum { INDEX_ENTRY_OVERHEAD = 16 }; /* B-tree overhead per block */
    return (uint64_t)page_writer_count(&writer->file.pages) * PAGE_BYTES + writer->first_keys.size +
           writer->meta.blocks * INDEX_ENTRY_OVERHEAD +
           writer->meta.rows * filter_bits(writer) / 8 +
           writer->due.size / (2 * sizeof(uint64_t)) * EXPIRY_ENTRY_SIZE;
}

static void end_block(struct sstable_writer *writer) {
    CHECKED_ASSERT(
        slice_compare(buffer_slice(&writer->meta.last), block_first_key(&writer->block)) < 0);
    uint64_t number = ++writer->meta.blocks;
    buffer_put_bytes(&writer->first_keys, block_first_key(&writer->block));
    buffer_assign(&writer->meta.last, block_last_key(&writer->block));
    writer->packed.size = 0;
    block_finish(&writer->block, number, &writer->packed);
    put_numbered(writer, number, buffer_slice(&writer->packed));
    writer->meta.bytes = expected_bytes(writer);
    if (number % THRESHOLD(TURN_BLOCKS) == 0) {
        throttle_pause(writer->pause_us);
    }
}

static void add_expiry_entry(struct sstable_writer *writer, const struct row *row) {
    if (row->expires_at_ms != 0) {
        uint64_t entry[2] = {row->expires_at_ms, writer->meta.blocks + 1};
        buffer_append(&writer->due, entry, sizeof entry);
    }
}

enum error_code sstable_writer_add(struct sstable_writer *writer, const struct sstable_row *row,
                                   struct error *error) {
    /* block_add() compares the key with its predecessor, which is always in the open block. */
    CHECKED_ASSERT((writer->block.n > 0) == (writer->meta.rows > 0));
    enum error_code code = ERROR_NONE;
    uint64_t hash = bloom_hash(internal_key_decode(row->key));
    buffer_append(&writer->hashes, &hash, sizeof hash);
    if (!block_add(&writer->block, row, block_tag(hash))) {
        end_block(writer);
        code = page_writer_check(&writer->file.pages, error);
        bool is_first = block_add(&writer->block, row, block_tag(hash));
        ASSERT(is_first);
    }
    struct sstable_meta *meta = &writer->meta;
    if (meta->rows++ == 0) {
        buffer_append_slice(&meta->first, row->key);
    }
    meta->blob_bytes += row->row.large != 0 ? row->row.size : 0;
    meta->tombstones += !row->row.exists;
    add_expiry_entry(writer, &row->row);
    return code;
}

static void put_first_keys(struct sstable_writer *writer) {
    struct reader first_keys = reader_make(buffer_slice(&writer->first_keys));
    for (uint32_t number = 1; !reader_done(&first_keys); number++) {
        const struct column columns[] = {{.kind = COLUMN_BLOB, .bytes = reader_bytes(&first_keys)},
                                         {.kind = COLUMN_INTEGER, .integer = number}};
        btree_writer_add_keyed(&writer->file, columns, 2);
    }
    btree_writer_end_table(&writer->file, "firsts",
                           "(key BLOB PRIMARY KEY, block INTEGER NOT NULL) WITHOUT ROWID");
}

static int compare_expiries(const void *a, const void *b) {
    const uint64_t *x = a;
    const uint64_t *y = b;
    return x[0] != y[0] ? (x[0] > y[0]) - (x[0] < y[0]) : (x[1] > y[1]) - (x[1] < y[1]);
}

/* Sorts the expiry list and removes the duplicates from rows of a block that expire together. */
static uint64_t sort_expiries(struct buffer *due) {
    uint64_t *entries = (uint64_t *)(void *)due->data;
    size_t n = due->size / (2 * sizeof *entries);
    size_t kept = 0;
    if (n > 0) {
        qsort(entries, n, 2 * sizeof *entries, compare_expiries);
    }
    for (size_t i = 0; i < n; i++) {
        if (kept == 0 || compare_expiries(&entries[2 * i], &entries[2 * (kept - 1)]) != 0) {
            memmove(&entries[2 * kept++], &entries[2 * i], 2 * sizeof *entries);
        }
    }
    return kept;
}

static void put_expiry_list(struct sstable_writer *writer) {
    uint64_t n = sort_expiries(&writer->due);
    const uint64_t *entry = (const uint64_t *)(const void *)writer->due.data;
    for (uint64_t i = 0; i < n;) {
        uint64_t piece = i / EXPIRY_PAGE_ENTRIES;
        writer->packed.size = 0;
        buffer_put_u32(&writer->packed, 0);
        do {
            buffer_put_u64(&writer->packed, entry[2 * i]);
            buffer_put_u32(&writer->packed, (uint32_t)entry[2 * i + 1]);
        } while (++i < n && i % EXPIRY_PAGE_ENTRIES != 0);
        bytes_put_u32(writer->packed.data,
                      sstable_checksum(writer->meta.salt, piece, buffer_slice(&writer->packed)));
        put_numbered(writer, piece, buffer_slice(&writer->packed));
    }
    writer->meta.n_expiry_entries = n;
    btree_writer_end_table(&writer->file, "due", numbered);
}

static void put_meta(struct sstable_writer *writer, struct slice filter) {
    const struct sstable_meta *meta = &writer->meta;
    struct buffer *out = &writer->packed;
    out->size = 0;
    buffer_put_u32(out, 0);
    buffer_put_u64(out, meta->salt);
    buffer_put_u64(out, meta->blocks);
    buffer_put_u64(out, meta->rows);
    buffer_put_u64(out, meta->tombstones);
    buffer_put_u64(out, meta->n_expiry_entries);
    buffer_put_u64(out, meta->blob_bytes);
    buffer_put_u64(out, filter.size);
    buffer_put_u32(out, crc32c(0, filter.data, filter.size));
    buffer_put_bytes(out, buffer_slice(&meta->first));
    buffer_put_bytes(out, buffer_slice(&meta->last));
    bytes_put_u32(out->data, sstable_checksum(meta->salt, 0, buffer_slice(out)));
    put_numbered(writer, 0, buffer_slice(out));
    btree_writer_end_table(&writer->file, "about", numbered);
}

static void put_filter_and_meta(struct sstable_writer *writer) {
    struct bloom_filter filter;
    bloom_make(&filter, (const uint64_t *)(const void *)writer->hashes.data, writer->meta.rows,
               filter_bits(writer));
    struct slice bytes = slice_make(filter.words, filter.n_words * sizeof filter.words[0]);
    put_numbered(writer, 0, bytes);
    btree_writer_end_table(&writer->file, "filter", numbered);
    put_meta(writer, bytes);
    bloom_free(&filter);
}

/* Frees everything except the file and its metadata. */
static void free_writer(struct sstable_writer *writer) {
    block_writer_free(&writer->block);
    buffer_free(&writer->packed);
    buffer_free(&writer->first_keys);
    buffer_free(&writer->due);
    buffer_free(&writer->hashes);
}

enum error_code sstable_writer_end(struct sstable_writer *writer, struct sstable_meta *meta,
                                   struct error *error) {
    ASSERT(writer->meta.rows > 0);
    end_block(writer);
    btree_writer_end_table(&writer->file, "blocks", numbered);
    put_first_keys(writer);
    put_expiry_list(writer);
    put_filter_and_meta(writer);
    enum error_code code = btree_writer_end(&writer->file, &writer->meta.bytes, error);
    free_writer(writer);
    if (code == ERROR_NONE) {
        *meta = writer->meta;
    } else {
        sstable_meta_free(&writer->meta);
    }
    return code;
}

void sstable_writer_abandon(struct sstable_writer *writer) {
    btree_writer_abandon(&writer->file);
    free_writer(writer);
    sstable_meta_free(&writer->meta);
}
