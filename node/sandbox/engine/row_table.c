#include "node/sandbox/engine/row_table.h"

#include "base/crc32c.h"
#include "base/mem.h"
#include "node/lsm/memtable/row_memory.h"
#include "node/lsm/row/prefetch.h"

/* Chunks of this size come from a pool that gives a large table huge pages. */
enum { SLOTS_MIN = 64, CHUNK_BYTES = 4 << 10 };

struct row_slot {
    uint32_t hash;
    uint32_t number; /* the row's position plus one, or 0 if the slot is free */
};

struct row_chunk {
    struct row_chunk *previous;
    size_t n_used, capacity;
    uint64_t words[];
};

/* The checksums of similar keys are linearly related, which would cause long probe sequences. */
static uint32_t hash_of(struct row_name name) {
    uint64_t sum = crc32c(name.space, name.key.data, name.key.size);
    return (uint32_t)(sum * UINT64_C(0x9e3779b97f4a7c15) >> 32);
}

static bool has_name(const struct batch_row *row, struct row_name name) {
    return row->space == name.space && slice_equal(batch_row_name(row).key, name.key);
}

/* Returns the row's slot, or the free one where it belongs. */
static struct row_slot *probe(const struct row_table *table, struct row_name name, uint32_t hash) {
    for (uint32_t at = hash;; at++) {
        struct row_slot *slot = &table->slots[at & (table->n_slots - 1)];
        if (slot->number == 0 ||
            (slot->hash == hash && has_name(table->rows[slot->number - 1], name))) {
            return slot;
        }
    }
}

static uint32_t capacity_of(const struct row_table *table) {
    return table->n_slots / 4 * 3;
}

static void grow(struct row_table *table) {
    uint32_t n_slots = table->n_slots > 0 ? 2 * table->n_slots : SLOTS_MIN;
    struct row_slot *slots = mem_alloc(n_slots * sizeof *slots);
    memset(slots, 0, n_slots * sizeof *slots); /* Reading a new page first would fault twice. */
    for (uint32_t i = 0; i < table->n_slots; i++) {
        if (table->slots[i].number != 0) {
            uint32_t at = table->slots[i].hash & (n_slots - 1);
            while (slots[at].number != 0) {
                at = (at + 1) & (n_slots - 1);
            }
            slots[at] = table->slots[i];
        }
    }
    mem_free(table->slots);
    table->slots = slots;
    table->n_slots = n_slots;
    table->rows = mem_realloc(table->rows, capacity_of(table) * sizeof(struct batch_row *));
}

void *row_table_allocate(struct row_table *table, size_t size) {
    size_t n_words = (size + sizeof(uint64_t) - 1) / sizeof(uint64_t);
    struct row_chunk *chunk = table->chunk;
    if (chunk == NULL || n_words > chunk->capacity - chunk->n_used) {
        size_t bytes = sizeof *chunk + size > CHUNK_BYTES ? row_memory_size(sizeof *chunk + size)
                                                          : CHUNK_BYTES;
        size_t capacity = (bytes - sizeof *chunk) / sizeof(uint64_t);
        chunk = row_memory_alloc(bytes);
        *chunk = (struct row_chunk){.previous = table->chunk, .capacity = capacity};
        table->chunk = chunk;
    }
    chunk->n_used += n_words;
    return &chunk->words[chunk->n_used - n_words];
}

struct batch_row *row_table_find(const struct row_table *table, struct row_name name) {
    uint32_t number = table->count > 0 ? probe(table, name, hash_of(name))->number : 0;
    return number != 0 ? table->rows[number - 1] : NULL;
}

/* A loop uses the rows that were fetched ahead in their order of insertion. */
static void prefetch_from(const struct row_table *table, uint32_t position) {
    const void *places[ROW_TABLE_PREFETCH];
    unsigned n = 0;
    for (; n < ROW_TABLE_PREFETCH && position + n < table->count; n++) {
        places[n] = table->rows[position + n];
    }
    memory_touch_each(places, n, sizeof(struct batch_row));
    for (unsigned i = 0; i < n; i++) {
        places[i] = &table->slots[table->rows[position + i]->hash & (table->n_slots - 1)];
    }
    memory_touch_each(places, n, 1);
}

struct batch_row *row_table_find_or_add(struct row_table *table, struct row_name name) {
    if (table->latest != NULL && has_name(table->latest, name)) {
        return table->latest;
    }
    if (table->count == capacity_of(table)) {
        grow(table);
    }
    uint32_t hash = hash_of(name);
    struct row_slot *slot = probe(table, name, hash);
    if (slot->number == 0) {
        struct batch_row *row = row_table_allocate(table, sizeof *row + name.key.size);
        *row = (struct batch_row){
            .hash = hash, .space = (uint8_t)name.space, .key_size = (uint32_t)name.key.size};
        memcpy(row->key, name.key.data, name.key.size);
        table->rows[table->count++] = row;
        *slot = (struct row_slot){hash, table->count};
    }
    table->latest = table->rows[slot->number - 1];
    if (slot->number % ROW_TABLE_PREFETCH == 0 && table->latest->is_forecast &&
        !table->latest->is_touched) {
        prefetch_from(table, slot->number);
    }
    return table->latest;
}

void row_table_prefetch(const struct row_table *table, const struct row_name *names, unsigned n) {
    const void *slots[ROW_TABLE_PREFETCH] = {0};
    ASSERT(table->count > 0 && n <= ROW_TABLE_PREFETCH);
    for (unsigned i = 0; i < n; i++) {
        slots[i] = &table->slots[hash_of(names[i]) & (table->n_slots - 1)];
    }
    memory_touch_each(slots, n, 1);
}

void row_table_free(struct row_table *table) {
    while (table->chunk != NULL) {
        struct row_chunk *chunk = table->chunk;
        table->chunk = chunk->previous;
        row_memory_free(chunk, sizeof *chunk + chunk->capacity * sizeof(uint64_t));
    }
    mem_free(table->rows);
    mem_free(table->slots);
    *table = (struct row_table){0};
}
