#include "node/lsm/file/btree_writer.h"

#include <sqlite3.h>

/* SQLite's page types. Interior pages lack the LEAF bit. */
enum { PAGE_TYPE_INDEX = 2, PAGE_TYPE_TABLE = 5, PAGE_LEAF_BIT = 8 };
enum {
    FILE_HEADER_SIZE = 100,
    LEAF_HEADER_SIZE = 8,
    PAGE_NUMBER_SIZE = 4,
    VARINT_MAX = 8,
    COLUMNS_MAX = 5
};

/* ---- big-endian integers ---- */

static void put_number(uint8_t *at, unsigned size, uint64_t number) {
    for (; size > 0; size--, number >>= 8) {
        at[size - 1] = (uint8_t)number;
    }
}

/* Returns the encoded size. */
static size_t put_varint(uint8_t *at, uint64_t number) {
    size_t size = 1;
    ASSERT(number >> 7 * VARINT_MAX == 0);
    while (number >> 7 * size != 0) {
        size++;
    }
    for (size_t i = 1; i <= size; i++) {
        *at++ = (uint8_t)((number >> 7 * (size - i) & 127) | (i < size ? 128 : 0));
    }
    return size;
}

/* ---- records ---- */

enum { INTEGER_TYPE = 5, INTEGER_SIZE = 6, BLOB_TYPE = 12, TEXT_TYPE = 13 };

/* A row's column types followed by their data, which is referenced until it is copied to a page. */
struct record {
    uint8_t types[1 + COLUMNS_MAX * VARINT_MAX];
    uint8_t integers[COLUMNS_MAX][INTEGER_SIZE];
    struct slice parts[1 + COLUMNS_MAX];
    unsigned next;
    size_t size; /* bytes not yet copied */
};

static void record_make(struct record *record, const struct column *columns, unsigned n) {
    size_t types_size = 1;
    ASSERT(n <= COLUMNS_MAX);
    *record = (struct record){0};
    for (unsigned i = 0; i < n; i++) {
        struct slice bytes = columns[i].bytes;
        uint64_t type = 0;
        if (columns[i].kind == COLUMN_INTEGER) {
            put_number(record->integers[i], INTEGER_SIZE, columns[i].integer);
            bytes = slice_make(record->integers[i], INTEGER_SIZE);
            type = INTEGER_TYPE;
        } else if (columns[i].kind != COLUMN_NULL) {
            type = 2 * bytes.size + (columns[i].kind == COLUMN_BLOB ? BLOB_TYPE : TEXT_TYPE);
        }
        types_size += put_varint(record->types + types_size, type);
        record->parts[1 + i] = bytes;
        record->size += bytes.size;
    }
    record->types[0] = (uint8_t)types_size;
    record->parts[0] = slice_make(record->types, types_size);
    record->size += types_size;
}

static void record_take(struct record *record, uint8_t *to, size_t size) {
    ASSERT(size <= record->size);
    record->size -= size;
    while (size > 0) {
        struct slice *part = &record->parts[record->next];
        size_t some = part->size < size ? part->size : size;
        if (some > 0) {
            memcpy(to, part->data, some);
            *part = slice_make(part->data + some, part->size - some);
        }
        record->next += part->size == 0;
        to += some;
        size -= some;
    }
}

/* Returns how much of a record is stored in its cell. The rest goes to overflow pages. */
static size_t local_size(size_t size, size_t page_bytes, bool has_id) {
    size_t most = has_id ? page_bytes - 35 : (page_bytes - 12) * 64 / 255 - 23;
    if (size <= most) {
        return size;
    }
    size_t least = (page_bytes - 12) * 32 / 255 - 23;
    size_t beside_full_pages = least + (size - least) % (page_bytes - PAGE_NUMBER_SIZE);
    return beside_full_pages <= most ? beside_full_pages : least;
}

static void write_overflow(struct page_writer *pages, struct record *record) {
    const size_t capacity = pages->page_bytes - PAGE_NUMBER_SIZE;
    while (record->size > 0) {
        uint32_t number;
        uint8_t *page = page_writer_add(pages, &number);
        size_t some = record->size < capacity ? record->size : capacity;
        record_take(record, page + PAGE_NUMBER_SIZE, some);
        memset(page + PAGE_NUMBER_SIZE + some, 0, capacity - some);
        put_number(page, PAGE_NUMBER_SIZE, record->size > 0 ? page_writer_next_number(pages) : 0);
    }
}

/* ---- pages: header, cell offsets, free space, cells ---- */

static void page_begin(const struct btree_writer *writer, struct tree_page *page, unsigned kind) {
    page->kind = (uint8_t)kind;
    page->n_cells = 0;
    page->cells_at = writer->pages.page_bytes;
}

static unsigned free_space_offset(const struct tree_page *page) {
    return page->head_at + LEAF_HEADER_SIZE +
           ((page->kind & PAGE_LEAF_BIT) != 0 ? 0 : PAGE_NUMBER_SIZE) + 2 * page->n_cells;
}

static bool page_has_room(const struct tree_page *page, size_t size) {
    return free_space_offset(page) + 2 + size <= page->cells_at;
}

static uint8_t *page_add(struct tree_page *page, size_t size) {
    ASSERT(page_has_room(page, size));
    page->last_size = (unsigned)size;
    page->cells_at -= page->last_size;
    put_number(page->bytes + free_space_offset(page), 2, page->cells_at);
    page->n_cells++;
    return page->bytes + page->cells_at;
}

static struct slice page_take_last(struct tree_page *page) {
    struct slice cell = slice_make(page->bytes + page->cells_at, page->last_size);
    ASSERT(page->n_cells > 1);
    page->n_cells--;
    page->cells_at += page->last_size;
    return cell;
}

static void page_end(struct tree_page *page) {
    uint8_t *head = page->bytes + page->head_at;
    memset(head, 0, LEAF_HEADER_SIZE);
    head[0] = page->kind;
    put_number(head + 3, 2, page->n_cells);
    put_number(head + 5, 2, page->cells_at);
    memset(page->bytes + free_space_offset(page), 0, page->cells_at - free_space_offset(page));
}

/* ---- trees ---- */

static uint32_t write_page(struct btree_writer *writer) {
    uint32_t number;
    page_end(&writer->page);
    memcpy(page_writer_add(&writer->pages, &number), writer->page.bytes, writer->pages.page_bytes);
    page_begin(writer, &writer->page, writer->page.kind);
    return number;
}

/* Writes a full page. The parent level receives its last row ID or takes its last cell, whose child
 * becomes the page's rightmost child. */
static void write_page_and_divider(struct btree_writer *writer) {
    struct tree_page *page = &writer->page;
    uint8_t id[VARINT_MAX];
    uint8_t child[PAGE_NUMBER_SIZE];
    struct slice key = page->kind == (PAGE_TYPE_TABLE | PAGE_LEAF_BIT)
                           ? slice_make(id, put_varint(id, writer->last_id))
                           : page_take_last(page);
    if ((page->kind & PAGE_LEAF_BIT) == 0) {
        memcpy(page->bytes + LEAF_HEADER_SIZE, key.data, PAGE_NUMBER_SIZE);
        key = slice_make(key.data + PAGE_NUMBER_SIZE, key.size - PAGE_NUMBER_SIZE);
    }
    put_number(child, PAGE_NUMBER_SIZE, page_writer_next_number(&writer->pages));
    buffer_put_u32(&writer->dividers, (uint32_t)(PAGE_NUMBER_SIZE + key.size));
    buffer_append(&writer->dividers, child, PAGE_NUMBER_SIZE);
    buffer_append_slice(&writer->dividers, key);
    (void)write_page(writer);
}

static uint8_t *add_cell(struct btree_writer *writer, struct tree_page *page, size_t size) {
    if (!page_has_room(page, size)) {
        ASSERT(page == &writer->page); /* the schema has one page */
        write_page_and_divider(writer);
    }
    return page_add(page, size);
}

static void add_row(struct btree_writer *writer, struct tree_page *leaf, uint64_t id,
                    const struct column *columns, unsigned n) {
    bool has_id = leaf->kind == (PAGE_TYPE_TABLE | PAGE_LEAF_BIT);
    struct record record;
    uint8_t head[2 * VARINT_MAX];
    record_make(&record, columns, n);
    size_t head_size = put_varint(head, record.size);
    head_size += has_id ? put_varint(head + head_size, id) : 0;
    size_t local = local_size(record.size, writer->pages.page_bytes, has_id);
    uint8_t *cell =
        add_cell(writer, leaf, head_size + local + (local < record.size ? PAGE_NUMBER_SIZE : 0));
    memcpy(cell, head, head_size);
    record_take(&record, cell + head_size, local);
    if (record.size > 0) {
        put_number(cell + head_size + local, PAGE_NUMBER_SIZE,
                   page_writer_next_number(&writer->pages));
        write_overflow(&writer->pages, &record);
    }
}

/* Writes the parent level of the level that ends with page `last`, and returns its last page. */
static uint32_t write_level(struct btree_writer *writer, uint32_t last) {
    struct buffer dividers = writer->dividers;
    struct reader cells = reader_make(buffer_slice(&dividers));
    writer->dividers = (struct buffer){0};
    page_begin(writer, &writer->page, writer->page.kind & ~(unsigned)PAGE_LEAF_BIT);
    for (struct slice cell; (cell = reader_bytes(&cells)).size > 0;) {
        memcpy(add_cell(writer, &writer->page, cell.size), cell.data, cell.size);
    }
    buffer_free(&dividers);
    put_number(writer->page.bytes + LEAF_HEADER_SIZE, PAGE_NUMBER_SIZE, last);
    return write_page(writer);
}

/* ---- tables ---- */

enum error_code btree_writer_begin(struct btree_writer *writer, const char *path,
                                   struct error *error) {
    *writer = (struct btree_writer){.schema.head_at = FILE_HEADER_SIZE};
    enum error_code code = page_writer_begin(&writer->pages, path, error);
    page_begin(writer, &writer->schema, PAGE_TYPE_TABLE | PAGE_LEAF_BIT);
    page_begin(writer, &writer->page, PAGE_TYPE_TABLE | PAGE_LEAF_BIT);
    return code;
}

void btree_writer_use_small_pages(struct btree_writer *writer) {
    ASSERT(writer->page.n_cells == 0);
    page_writer_use_small_pages(&writer->pages);
    page_begin(writer, &writer->schema, PAGE_TYPE_TABLE | PAGE_LEAF_BIT);
    page_begin(writer, &writer->page, PAGE_TYPE_TABLE | PAGE_LEAF_BIT);
}

size_t table_row_space(uint64_t id, const struct column *columns, unsigned n) {
    enum { CAPACITY = PAGE_BYTES - PAGE_NUMBER_SIZE };
    struct record record;
    uint8_t varint[VARINT_MAX];
    record_make(&record, columns, n);
    size_t local = local_size(record.size, PAGE_BYTES, true);
    size_t cell = 2 + put_varint(varint, record.size) + local + PAGE_NUMBER_SIZE;
    cell += put_varint(varint, id);
    size_t overflow_pages = (record.size - local + CAPACITY - 1) / CAPACITY;
    return overflow_pages * PAGE_BYTES + PAGE_BYTES / ((PAGE_BYTES - LEAF_HEADER_SIZE) / cell);
}

void btree_writer_add(struct btree_writer *writer, uint64_t id, const struct column *columns,
                      unsigned n) {
    ASSERT(writer->page.n_cells == 0 || id > writer->last_id);
    add_row(writer, &writer->page, id, columns, n);
    writer->last_id = id;
}

void btree_writer_add_keyed(struct btree_writer *writer, const struct column *columns, unsigned n) {
    writer->page.kind = PAGE_TYPE_INDEX | PAGE_LEAF_BIT;
    add_row(writer, &writer->page, 0, columns, n);
}

void btree_writer_end_table(struct btree_writer *writer, const char *name, const char *definition) {
    struct buffer sql = {0};
    uint32_t root = write_page(writer);
    while (writer->dividers.size > 0) {
        root = write_level(writer, root);
    }
    buffer_printf(&sql, "CREATE TABLE %s %s", name, definition);
    const struct column columns[COLUMNS_MAX] = {{.kind = COLUMN_TEXT, .bytes = slice_of("table")},
                                                {.kind = COLUMN_TEXT, .bytes = slice_of(name)},
                                                {.kind = COLUMN_TEXT, .bytes = slice_of(name)},
                                                {.kind = COLUMN_INTEGER, .integer = root},
                                                {.kind = COLUMN_TEXT, .bytes = buffer_slice(&sql)}};
    add_row(writer, &writer->schema, writer->schema.n_cells + 1, columns, COLUMNS_MAX);
    buffer_free(&sql);
    page_begin(writer, &writer->page, PAGE_TYPE_TABLE | PAGE_LEAF_BIT);
}

static void put_file_head(uint8_t *head, unsigned page_bytes, uint32_t n_pages) {
    static const char name[] = "SQLite format 3";
    uint32_t changes; /* lets open connections detect that the file was overwritten */
    sqlite3_randomness(sizeof changes, &changes);
    memcpy(head, name, sizeof name);
    put_number(head + 16, 2, page_bytes);
    put_number(head + 18, 2, 0x0101);   /* no WAL */
    put_number(head + 21, 3, 0x402020); /* the payload fractions of local_size() */
    put_number(head + 24, 4, changes);
    put_number(head + 28, 4, n_pages);
    put_number(head + 40, 4, changes);    /* schema cookie */
    put_number(head + 44, 4, 4);          /* schema format */
    put_number(head + 56, 4, 1);          /* UTF-8 */
    put_number(head + 68, 4, 0x494b5652); /* application_id "IKVR": rows of invoke-kv */
    put_number(head + 92, 4, changes);    /* marks the page count as valid */
    put_number(head + 96, 4, SQLITE_VERSION_NUMBER);
}

enum error_code btree_writer_end(struct btree_writer *writer, uint64_t *bytes,
                                 struct error *error) {
    uint32_t n_pages = page_writer_count(&writer->pages);
    ASSERT(writer->page.n_cells == 0 && writer->dividers.data == NULL);
    *bytes = (uint64_t)n_pages * writer->pages.page_bytes;
    put_file_head(writer->schema.bytes, writer->pages.page_bytes, n_pages);
    page_end(&writer->schema);
    return page_writer_end(&writer->pages, writer->schema.bytes, error);
}

void btree_writer_abandon(struct btree_writer *writer) {
    page_writer_abandon(&writer->pages);
    buffer_free(&writer->dividers);
}
