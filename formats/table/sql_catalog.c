#include "formats/table/sql_catalog.h"

#include <unistd.h>

#define XXH_INLINE_ALL
#include <xxhash.h>

#include "base/limits.h"
#include "base/mem.h"

/* The size of the catalog up to which each kind of entry is admitted. Other tables thus cannot
 * displace the links, and neither can displace the wanted table. */
enum {
    DEFINITIONS_BYTES_MAX = 1 * MIB,
    LINKS_BYTES_MAX = 2 * MIB,
    WANTED_BYTES_MAX = 3 * MIB,
    OVERHEAD_BYTES = 16 /* of an allocation */
};

struct link {
    struct link *next;
    struct sql_table *child;
    enum sql_relation relation;
    bool may_reorder; /* The child is a partition that may order its columns differently. */
};

struct sql_table {
    struct hash_node node;
    struct link *children;
    struct sql_table *next_pending; /* in the stack of mark_descendants() */
    enum sql_relation relation;     /* to the wanted table */
    bool has_partitions;
    bool is_created; /* The remaining fields are from its CREATE TABLE. */
    bool is_defined;
    uint32_t bytea;
    enum sql_doubt gap, disorder;
    struct buffer column_names; /* each with its length */
    size_t key_size;
    uint8_t key[];
};

/* --- tables ----------------------------------------------------------------------------------- */

/* The caller frees the result. */
static struct buffer key_of(const struct sql_name *name) {
    struct buffer key = {0};
    buffer_put_bytes(&key, buffer_slice(&name->database));
    for (size_t i = 0; i < name->table.size; i++) {
        uint8_t c = name->table.data[i];
        buffer_put_u8(&key, name->is_quoted ? c : ascii_lower(c));
    }
    return key;
}

static struct sql_table *find_table(const struct sql_catalog *catalog,
                                    const struct sql_name *name) {
    struct sql_table *found = NULL;
    struct buffer key = key_of(name);
    uint64_t hash = XXH3_64bits_withSeed(key.data, key.size, catalog->seed);
    HASH_EACH_MATCH(struct sql_table, table, &catalog->tables, node, hash) {
        if (slice_equal(slice_make(table->key, table->key_size), buffer_slice(&key))) {
            found = table;
        }
    }
    buffer_free(&key);
    return found;
}

static bool reserve(struct sql_catalog *catalog, size_t size_bytes, size_t limit_bytes) {
    bool fits = catalog->size_bytes + size_bytes <= limit_bytes;
    catalog->size_bytes += fits ? size_bytes : 0;
    return fits;
}

/* Returns the table, which it adds if necessary, or NULL if that would exceed the limit. */
static struct sql_table *add_table(struct sql_catalog *catalog, const struct sql_name *name,
                                   size_t limit_bytes) {
    /* The seed is random so that the author of a file cannot make its names collide. */
    if (catalog->tables.count == 0 && getentropy(&catalog->seed, sizeof catalog->seed) != 0) {
        catalog->seed = (uintptr_t)catalog;
    }
    struct sql_table *table = find_table(catalog, name);
    if (table != NULL) {
        return table;
    }
    struct buffer key = key_of(name);
    if (reserve(catalog, sizeof *table + key.size + OVERHEAD_BYTES, limit_bytes)) {
        table = mem_zalloc(1, sizeof *table + key.size);
        table->key_size = key.size;
        memcpy(table->key, key.data, key.size);
        hash_table_insert(&catalog->tables, &table->node,
                          XXH3_64bits_withSeed(key.data, key.size, catalog->seed));
    }
    buffer_free(&key);
    return table;
}

void sql_catalog_free(struct sql_catalog *catalog) {
    HASH_EACH(struct sql_table, table, &catalog->tables, node) {
        while (table->children != NULL) {
            struct link *link = table->children;
            table->children = link->next;
            mem_free(link);
        }
        buffer_free(&table->column_names);
        mem_free(table);
    }
    hash_table_free(&catalog->tables);
}

/* --- columns ---------------------------------------------------------------------------------- */

static bool store_columns(struct sql_catalog *catalog, struct sql_table *table,
                          const struct sql_columns *columns, size_t limit_bytes) {
    catalog->size_bytes -= table->column_names.capacity;
    buffer_free(&table->column_names);
    for (size_t i = 0; i < columns->names.count; i++) {
        buffer_put_bytes(&table->column_names, row_cell(&columns->names, i));
    }
    table->is_defined = columns->is_defined;
    table->bytea = columns->bytea;
    table->gap = columns->gap;
    table->disorder = columns->disorder;
    table->is_created = reserve(catalog, table->column_names.capacity, limit_bytes);
    if (!table->is_created) {
        buffer_free(&table->column_names);
    }
    return table->is_created;
}

void sql_catalog_define(struct sql_catalog *catalog, const struct sql_name *name,
                        const struct sql_columns *columns) {
    size_t limit_bytes = name->is_wanted ? WANTED_BYTES_MAX : DEFINITIONS_BYTES_MAX;
    struct sql_table *table = add_table(catalog, name, limit_bytes);
    if (table == NULL || !store_columns(catalog, table, columns, limit_bytes)) {
        catalog->lacks_definitions = true;
        catalog->lacks_wanted |= name->is_wanted;
    } else if (name->is_wanted) {
        catalog->latest_wanted = table;
    }
}

static bool is_created(const struct sql_table *table) {
    return table != NULL && table->is_created;
}

static bool has_same_order(const struct sql_table *a, const struct sql_table *b) {
    return slice_equal(buffer_slice(&a->column_names), buffer_slice(&b->column_names));
}

static void load_columns(const struct sql_table *table, struct sql_columns *columns) {
    struct reader reader = reader_make(buffer_slice(&table->column_names));
    while (!reader_done(&reader)) {
        (void)sql_columns_add(columns, reader_bytes(&reader), false);
    }
    columns->is_defined = table->is_defined;
    columns->bytea = table->bytea;
    columns->gap = table->gap;
    columns->disorder = table->disorder;
}

void sql_catalog_find(const struct sql_catalog *catalog, const struct sql_name *name,
                      struct sql_columns *columns) {
    const struct sql_table *table = find_table(catalog, name);
    if (is_created(table)) {
        load_columns(table, columns);
    } else if (catalog->lacks_definitions) {
        columns->gap = SQL_DOUBT_LIMIT;
    }
}

void sql_catalog_find_wanted(const struct sql_catalog *catalog, const struct sql_name *name,
                             struct sql_columns *columns) {
    /* Only PostgreSQL folds unquoted names, and a script does not always reveal its dialect. */
    struct sql_name as_written = *name;
    as_written.is_quoted = true;
    const struct sql_table *table = find_table(catalog, name);
    const struct sql_table *other = find_table(catalog, &as_written);
    if (is_created(table) && is_created(other) &&
        (!has_same_order(table, other) || table->bytea != other->bytea)) {
        columns->gap = SQL_DOUBT_CASE;
        return;
    }
    table = is_created(table) ? table : other;
    if (!is_created(table) && catalog->lacks_wanted) {
        columns->gap = SQL_DOUBT_LIMIT;
        return;
    }
    table = is_created(table) ? table : catalog->latest_wanted;
    if (table == NULL) {
        return;
    }
    load_columns(table, columns);
    /* pg_dump --load-via-partition-root --inserts writes each row in the order of its partition. */
    if (table->has_partitions && (catalog->has_reordered_partition || catalog->lacks_links)) {
        columns->disorder = catalog->lacks_definitions ? SQL_DOUBT_LIMIT : SQL_DOUBT_HISTORY;
    }
}

/* --- ancestry --------------------------------------------------------------------------------- */

/* Marks the link's child as a descendant, and pushes it unless it was one already. */
static void follow_link(struct sql_catalog *catalog, const struct link *link,
                        struct sql_table **pending) {
    catalog->has_reordered_partition |= link->may_reorder;
    if (link->child->relation == SQL_UNRELATED) {
        link->child->relation = link->relation;
        link->child->next_pending = *pending;
        *pending = link->child;
    }
}

/* Each table is pushed at most once in the whole dump, so the total time is linear. */
static void mark_descendants(struct sql_catalog *catalog, const struct link *first) {
    struct sql_table *pending = NULL;
    follow_link(catalog, first, &pending);
    while (pending != NULL) {
        const struct sql_table *table = pending;
        pending = table->next_pending;
        for (const struct link *link = table->children; link != NULL; link = link->next) {
            follow_link(catalog, link, &pending);
        }
    }
}

static void add_link(struct sql_catalog *catalog, const struct sql_name *parent_name,
                     const struct sql_name *child_name, struct link link) {
    struct sql_table *parent = add_table(catalog, parent_name, LINKS_BYTES_MAX);
    link.child = add_table(catalog, child_name, LINKS_BYTES_MAX);
    catalog->has_descendants |= parent_name->is_wanted;
    if (parent != NULL) {
        parent->has_partitions |= link.relation == SQL_PARTITION;
    }
    if (parent == NULL || link.child == NULL ||
        !reserve(catalog, sizeof link + OVERHEAD_BYTES, LINKS_BYTES_MAX)) {
        catalog->lacks_links = true;
        return;
    }
    link.next = parent->children;
    parent->children = mem_dup(&link, sizeof link);
    if (parent_name->is_wanted || parent->relation != SQL_UNRELATED) {
        mark_descendants(catalog, &link);
    }
}

void sql_catalog_link(struct sql_catalog *catalog, const struct sql_name *parent,
                      const struct sql_name *child, enum sql_relation relation) {
    add_link(catalog, parent, child, (struct link){.relation = relation});
}

void sql_catalog_omit_links(struct sql_catalog *catalog) {
    catalog->has_descendants = catalog->lacks_links = true;
}

void sql_catalog_attach(struct sql_catalog *catalog, const struct sql_name *parent,
                        const struct sql_name *partition) {
    const struct sql_table *a = find_table(catalog, parent);
    const struct sql_table *b = find_table(catalog, partition);
    bool may_reorder =
        is_created(a) && is_created(b) ? !has_same_order(a, b) : catalog->lacks_definitions;
    add_link(catalog, parent, partition,
             (struct link){.relation = SQL_PARTITION, .may_reorder = may_reorder});
}

enum sql_relation sql_catalog_find_relation(const struct sql_catalog *catalog,
                                            const struct sql_name *name) {
    if (!catalog->has_descendants) {
        return SQL_UNRELATED;
    }
    const struct sql_table *table = find_table(catalog, name);
    if (table != NULL && table->relation != SQL_UNRELATED) {
        return table->relation;
    }
    return catalog->lacks_links ? SQL_RELATION_UNKNOWN : SQL_UNRELATED;
}
