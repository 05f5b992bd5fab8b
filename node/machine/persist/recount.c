#include "node/machine/persist/recount.h"

#include "base/mem.h"
#include "node/lsm/expiry_index.h"
#include "node/machine/persist/load.h"
#include "node/machine/persist/once_rows.h"
#include "node/machine/persist/tally.h"

struct recount {
    struct machine *machine;
    struct tally tally; /* Its next_expiry_ms includes the tokens. */
    struct lsm_iterator *rows;
    uint64_t expected_large_results;
};

static enum error_code count_rows(struct recount *recount, uint64_t *bytes, bool *has_more,
                                  struct error *error) {
    enum { ROW_OVERHEAD_BYTES = 24 };
    const uint64_t max_bytes = *bytes;
    struct buffer value = {0};
    struct internal_key row_key;
    struct row row;
    enum error_code code = ERROR_NONE;
    for (*bytes = 0; code == ERROR_NONE && *bytes < max_bytes;) {
        code = lsm_iterator_next(recount->rows, has_more, &row_key, &row, error);
        if (!*has_more) {
            break;
        }
        value.size = 0;
        code = lsm_iterator_value(recount->rows, &value, error);
        code = code == ERROR_NONE
                   ? tally_add_row(&recount->tally, row_key, &row, buffer_slice(&value), error)
                   : code;
        *bytes += ROW_OVERHEAD_BYTES + row_key.key.size + value.size;
    }
    buffer_free(&value);
    return code;
}

static enum error_code compare_expiry(const struct recount *recount, struct error *error) {
    struct machine *machine = recount->machine;
    uint64_t next_ms =
        expiry_earlier(recount->tally.next_expiry_ms, once_next_expiry(&machine->executor.once));
    lsm_rewind_sweep(machine->keyspace.lsm);
    enum error_code code = executor_update_state(&machine->executor, error);
    return code != ERROR_NONE || next_ms == 0 ||
                   expiry_is_due(machine->catalog.state.next_expiry_ms, next_ms)
               ? code
               : tally_mismatch_error(&recount->tally, error, "earliest key expiry time", next_ms,
                                      machine->catalog.state.next_expiry_ms);
}

static enum error_code compare_totals(const struct recount *recount, struct error *error) {
    enum error_code code = tally_compare(&recount->tally, error);
    if (code == ERROR_NONE && recount->tally.large_results != recount->expected_large_results) {
        return tally_mismatch_error(&recount->tally, error, "number of large stored ONCE results",
                                    recount->tally.large_results, recount->expected_large_results);
    }
    return code == ERROR_NONE ? compare_expiry(recount, error) : code;
}

/* Checks the metadata tables. The caller must call release() even after an error. */
static enum error_code start(struct recount *recount, struct machine *machine,
                             struct error *error) {
    *recount = (struct recount){
        .machine = machine,
        .tally = tally_begin(&machine->executor, machine->tables.database.path),
    };
    enum error_code code = once_recount(machine, &recount->expected_large_results, error);
    recount->rows = lsm_iterator_begin(machine->keyspace.lsm, (struct internal_key){0});
    return code == ERROR_NONE ? tokens_recount(machine, &recount->tally.next_expiry_ms, error)
                              : code;
}

static enum error_code advance(struct recount *recount, uint64_t *bytes, bool *has_more,
                               struct error *error) {
    *has_more = true;
    enum error_code code = count_rows(recount, bytes, has_more, error);
    return code == ERROR_NONE && !*has_more ? compare_totals(recount, error) : code;
}

static void release(struct recount *recount) {
    lsm_iterator_end(recount->rows);
    tally_end(&recount->tally);
}

enum error_code recount_begin(struct recount **recount, struct machine *machine,
                              struct error *error) {
    *recount = mem_alloc(sizeof **recount);
    enum error_code code = start(*recount, machine, error);
    /* The WAL of a live shard would grow for as long as this connection reads its old state. */
    database_disconnect(&machine->tables.database);
    if (code != ERROR_NONE) {
        recount_cancel(recount);
    }
    return code;
}

enum error_code recount_step(struct recount **recount, uint64_t *bytes, struct error *error) {
    bool has_more;
    enum error_code code = advance(*recount, bytes, &has_more, error);
    if (code != ERROR_NONE || !has_more) {
        recount_cancel(recount);
    }
    return code;
}

void recount_cancel(struct recount **recount) {
    if (*recount != NULL) {
        release(*recount);
        machine_free((*recount)->machine);
        mem_free(*recount);
        *recount = NULL;
    }
}

enum error_code machine_recount(struct machine *machine, struct error *error) {
    struct recount recount;
    uint64_t bytes = UINT64_MAX;
    bool has_more;
    enum error_code code = machine_flush(machine, error);
    if (code != ERROR_NONE) {
        return code;
    }
    code = start(&recount, machine, error);
    code = code == ERROR_NONE ? advance(&recount, &bytes, &has_more, error) : code;
    release(&recount);
    return code;
}

enum error_code machine_check(struct machine *machine, struct error *error) {
    enum error_code code = database_check_pages(&machine->tables.database, error);
    if (code == ERROR_NONE && !machine->tables.is_legacy) {
        struct lsm_snapshot *rows = lsm_snapshot_take(machine->keyspace.lsm);
        code = lsm_snapshot_verify(rows, error);
        lsm_snapshot_release(rows);
    }
    return code == ERROR_NONE ? machine_recount(machine, error) : code;
}

enum error_code machine_verify(const struct machine_options *options, struct machine_state *state,
                               struct error *error) {
    struct machine *machine;
    enum error_code code = machine_open_to_read(&machine, options, error);
    if (code != ERROR_NONE) {
        return code;
    }
    code = machine_check(machine, error);
    *state = machine_state(machine);
    machine_free(machine);
    return code;
}
