#include "node/machine/persist/instance.h"

#include "base/checked.h"
#include "base/threshold.h"
#include "node/machine/catalog/evictor.h"
#include "node/machine/persist/entry_check.h"

/* The target size of an SSTable. A compaction needs free space for a few of them. */
#define FILE_BYTES (64 * MIB)

/* The minimum memory for unflushed rows. */
#define ROWS_LEAST (256 * KIB)

/* ---- opening ---- */

/* Decoded pages and the counters for eviction take a part of the memory for rows. */
static void set_rows_limit(struct machine *machine, uint64_t limit) {
    enum { DECODED_PAGES_BYTES = 256 * KIB, DECODED_PAGES_DIVISOR = 8 };
    uint64_t part = limit / DECODED_PAGES_DIVISOR, most = THRESHOLD(DECODED_PAGES_BYTES);
    machine->rows_limit = limit;
    machine->catalog.evictors.counter_bytes_max = limit / 2;
    page_cache_resize(&machine->keyspace.page_cache, part < most ? part : most);
}

struct machine *machine_new(const struct machine_options *options) {
    struct machine *machine = mem_zalloc(1, sizeof *machine);
    machine->catalog.shard = options->shard;
    machine->keyspace.catalog = &machine->catalog;
    machine->scans.listings.keyspace = &machine->keyspace;
    machine->executor = (struct executor){
        .catalog = &machine->catalog, .keyspace = &machine->keyspace, .scans = &machine->scans};
    machine->executor.level_max = options->level_max != 0 ? options->level_max : MACHINE_LEVEL_MAX;
    machine->executor.read_budget_bytes = options->budget_bytes;
    machine->share =
        (struct row_share){.budget = options->rows_bytes > 0 ? options->rows_budget : NULL,
                           .own_bytes = options->rows_bytes};
    machine->filters =
        (struct row_share){.budget = options->filters_budget, .own_bytes = options->filter_bytes};
    set_rows_limit(machine, options->rows_bytes);
    machine->ownership = options->ownership;
    machine->files = options->files;
    machine->is_in_memory = options->is_in_memory;
    return machine;
}

enum error_code machine_open_rows(struct machine *machine, const struct machine_options *options,
                                  enum error_code (*verify_legacy)(void *,
                                                                   struct legacy_verify_step,
                                                                   bool *, struct error *),
                                  struct error *error) {
    const struct lsm_options rows = {.path = options->is_in_memory ? NULL : options->path,
                                     .shard = machine->tables.database.handle,
                                     .filter_bytes = row_share_limit(&machine->filters),
                                     .defers_filters = options->defers_filters,
                                     .file_metadata = options->file_metadata,
                                     .throttle = options->throttle,
                                     .files = options->files,
                                     .verify_legacy = verify_legacy,
                                     .data = machine,
                                     .file_bytes = THRESHOLD(FILE_BYTES)};
    machine->keyspace.path = machine->tables.database.path;
    enum error_code code = lsm_open(&machine->keyspace.lsm, &rows, error);
    if (code == ERROR_NONE) {
        machine_update_filter_budget(machine);
    }
    return code;
}

void machine_free(struct machine *machine) {
    keyspace_end_request(&machine->keyspace);
    page_cache_resize(&machine->keyspace.page_cache, 0);
    if (machine->keyspace.lsm != NULL) {
        lsm_close(machine->keyspace.lsm);
    }
    if (machine->pinned != NULL) {
        lsm_snapshot_release(machine->pinned);
    }
    tables_close(&machine->tables);
    row_share_update(&machine->share, 0);
    row_share_update(&machine->filters, 0);
    for (size_t i = 0; i < machine->catalog.projects.count; i++) {
        evictor_free(&machine->catalog, machine->catalog.projects.by_id[i]);
    }
    catalog_free(&machine->catalog);
    credits_free(&machine->executor.credits);
    once_free(&machine->executor.once);
    scan_cursors_free(&machine->scans.cursors);
    listings_free(&machine->scans.listings);
    buffer_free(&machine->flush_config);
    buffer_free(&machine->flushed_config);
    mem_free(machine);
}

/* ---- state ---- */

static uint64_t unflushed_target(const struct machine *machine) {
    return machine->rows_limit > THRESHOLD(ROWS_LEAST) ? machine->rows_limit
                                                       : THRESHOLD(ROWS_LEAST);
}

static uint64_t unflushed_limit(const struct machine *machine) {
    return unflushed_target(machine) + unflushed_target(machine) / 4;
}

static uint64_t excess(uint64_t bytes, uint64_t base) {
    return bytes > base ? bytes - base : 0;
}

/* The quota counts the elements of collections too, so the two measures overlap. */
static uint64_t grown_bytes(const struct machine *machine, uint64_t unflushed_memory) {
    const struct machine_state *state = &machine->catalog.state;
    uint64_t used = excess(state->used_bytes, machine->flushed.used_bytes);
    uint64_t pages = excess(state->page_bytes, machine->flushed.page_bytes);
    uint64_t grown = used > pages ? used : pages;
    return grown < unflushed_memory ? grown : unflushed_memory;
}

struct machine_state machine_state(const struct machine *machine) {
    struct machine_state state = machine->catalog.state;
    struct lsm_memory memory = lsm_memory(machine->keyspace.lsm);
    uint64_t limit = unflushed_target(machine);
    state.unflushed_rows = memory.n_changed;
    /* Rows being flushed and new changes need memory at the same time. A throttled flush takes a
     * third of the time in which its rows were written, and speeds up before memory is full. */
    uint64_t both = memory.changed_bytes + memory.frozen_bytes;
    state.has_many_rows = memory.changed_bytes > limit - limit / 4 || both > limit;
    state.is_full = both > unflushed_limit(machine);
    state.flushed_index = machine->flushed.applied_index;
    state.replay_us = machine->keyspace.replay_us;
    state.change_us = executor_change_us(&machine->executor);
    /* Changed pages can be far larger than the entries that changed them. */
    uint64_t pages = both < state.page_bytes ? both : state.page_bytes;
    state.unflushed_bytes = machine->unflushed_bytes > pages ? machine->unflushed_bytes : pages;
    state.memtable_bytes = both;
    state.logged_bytes = machine->unflushed_bytes;
    state.grown_bytes = grown_bytes(machine, both);
    state.lacks_space = machine->lacks_space;
    state.stranded_bytes = machine->lacks_space ? excess(both, unflushed_limit(machine)) : 0;
    state.projects = machine->catalog.projects.count - machine->catalog.projects.n_unreported;
    state.sessions = machine->executor.once.count;
    state.session_bytes = machine->executor.once.bytes;
    state.session_memory_bytes = machine->executor.once.footprint;
    return state;
}

struct slice machine_config(const struct machine *machine) {
    return buffer_slice(&machine->catalog.config);
}

static enum error_code apply(struct machine *machine, const struct machine_entry *entries,
                             unsigned n, struct apply_options options, struct error *error) {
    if (n == 0) {
        return ERROR_NONE;
    }
    /* The event loop relies on the rows of its commands staying in memory. */
    bool evicts = !machine->is_busy && !ownership_is_lent(machine->ownership);
    options.rows_limit = evicts ? machine->rows_limit : UINT64_MAX;
    if (checks_enabled()) {
        options.check = entry_check_run;
        if (!machine->executor.entry_check.has_begun) {
            entry_check_run(&machine->executor);
        }
    }
    enum error_code code = executor_apply(&machine->executor, entries, n, &options, error);
    if (code != ERROR_NONE) {
        return code;
    }
    for (unsigned i = 0; i < n && entries[i].index <= machine->catalog.state.applied_index; i++) {
        machine->unflushed_bytes += entries[i].payload.size;
    }
    machine_enforce_memory_limit(machine);
    return ERROR_NONE;
}

enum error_code machine_apply(struct machine *machine, const struct machine_entry *entries,
                              unsigned n, machine_result_cb on_result, void *data,
                              struct error *error) {
    return apply(machine, entries, n,
                 (struct apply_options){on_result, data, .unflushed_limit = UINT64_MAX}, error);
}

/* The slack lets ordinary entries finish that were submitted before the memtable became full. */
enum error_code machine_apply_until_full(struct machine *machine,
                                         const struct machine_entry *entries, unsigned n,
                                         machine_result_cb on_result, void *data,
                                         struct error *error) {
    enum { MEMTABLE_SLACK_BYTES = 8 << 20 };
    uint64_t limit = unflushed_limit(machine) + THRESHOLD(MEMTABLE_SLACK_BYTES);
    return apply(machine, entries, n,
                 (struct apply_options){on_result, data, .unflushed_limit = limit}, error);
}

/* ---- memory ---- */

/* If other machines need memory, the limit falls gradually, because evicting many rows at once
 * would stall the shard. That covers only rows that it already had: each idle machine has a limit
 * of all the free memory, and one request could fill it. */
static void adjust_rows_limit(struct machine *machine, uint64_t bytes) {
    enum { LIMIT_DECREASE_BYTES = 64 * KIB };
    uint64_t held = bytes < machine->share.taken_bytes ? bytes : machine->share.taken_bytes;
    row_share_update(&machine->share, bytes);
    uint64_t limit = row_share_limit(&machine->share);
    held = held < machine->rows_limit ? held : machine->rows_limit;
    uint64_t lowest = held > LIMIT_DECREASE_BYTES ? held - LIMIT_DECREASE_BYTES : 0;
    set_rows_limit(machine, limit > lowest ? limit : lowest);
}

/* Nothing is evicted while the worker writes the tables, because the event loop relies on the rows
 * of its next commands staying in memory. */
void machine_enforce_memory_limit(struct machine *machine) {
    if (!machine->is_busy) {
        (void)lsm_mark_flushed_clean(machine->keyspace.lsm);
        uint64_t others =
            machine->keyspace.page_cache.bytes + machine->catalog.evictors.counter_bytes;
        adjust_rows_limit(machine, lsm_memory(machine->keyspace.lsm).bytes + others);
        lsm_shrink(machine->keyspace.lsm,
                   machine->rows_limit > others ? machine->rows_limit - others : 0);
    }
}

void machine_update_filter_budget(struct machine *machine) {
    struct lsm_stats stats;
    lsm_stats(machine->keyspace.lsm, &stats);
    row_share_update(&machine->filters, stats.filter_bytes);
    lsm_set_filter_budget(machine->keyspace.lsm, row_share_limit(&machine->filters));
}

bool machine_maintain(struct machine *machine) {
    if (lsm_load_filter(machine->keyspace.lsm)) {
        machine_update_filter_budget(machine);
        return true;
    }
    uint64_t before = lsm_memory(machine->keyspace.lsm).bytes;
    bool settles = lsm_mark_flushed_clean(machine->keyspace.lsm);
    machine_enforce_memory_limit(machine);
    return settles || lsm_memory(machine->keyspace.lsm).bytes < before;
}

void machine_free_flushed_rows(struct machine *machine) {
    while (lsm_mark_flushed_clean(machine->keyspace.lsm)) {
    }
    machine_enforce_memory_limit(machine);
}

struct machine_disk_usage machine_disk_usage(const struct machine *machine) {
    struct lsm_stats stats;
    const struct machine_state *state = &machine->catalog.state;
    lsm_stats(machine->keyspace.lsm, &stats);
    return (struct machine_disk_usage){
        .file_bytes = stats.file_bytes + database_file_bytes(&machine->tables.database),
        .wal_bytes = machine->is_in_memory ? 0 : tables_wal_bytes(&machine->tables),
        .data_bytes = state->used_bytes > state->page_bytes ? state->used_bytes : state->page_bytes,
        .is_behind = !machine->is_in_memory && lsm_compaction_is_behind(machine->keyspace.lsm)};
}
