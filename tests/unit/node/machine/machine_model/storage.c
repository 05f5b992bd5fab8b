#include "tests/unit/node/machine/machine_model/storage.h"

#include "tests/unit/node/machine/machine_model/model.h"

struct storage_reached storage_reached;

static void check(const struct storage *storage, enum error_code code, const char *what) {
    if (code != ERROR_NONE) {
        fail_msg("%s: %s", what, storage->fixture->error.message);
    }
}

static void assert_same(struct machine_state a, struct machine_state b) {
    assert_int_equal(a.applied_index, b.applied_index);
    assert_int_equal(a.applied_term, b.applied_term);
    assert_int_equal(a.clock_ms, b.clock_ms);
    assert_int_equal(a.level, b.level);
    assert_int_equal(a.keys, b.keys);
    assert_int_equal(a.used_bytes, b.used_bytes);
    assert_true(a.digest == b.digest);
}

/* ---- entries since the last flush ---- */

void storage_note(struct storage *storage, const struct machine_entry *entry) {
    if (storage->n_replay == storage->replay_capacity) {
        storage->replay_capacity = 2 * storage->replay_capacity + 16;
        storage->replay =
            mem_realloc(storage->replay, storage->replay_capacity * sizeof storage->replay[0]);
    }
    if (storage->n_replay == 0) {
        storage->replay_from = entry->index;
    }
    struct buffer copy = {0};
    buffer_append_slice(&copy, entry->payload);
    storage->replay[storage->n_replay++] = copy;
}

static void forget_flushed(struct storage *storage) {
    uint64_t index = machine_flushed(storage->fixture->machine).applied_index;
    size_t n = 0;
    while (n < storage->n_replay && storage->replay_from + n <= index) {
        buffer_free(&storage->replay[n++]);
    }
    storage->n_replay -= n;
    storage->replay_from += n;
    memmove(storage->replay, storage->replay + n, storage->n_replay * sizeof storage->replay[0]);
}

static void replay(struct storage *storage) {
    struct fixture *fixture = storage->fixture;
    for (size_t i = 0; i < storage->n_replay; i++) {
        struct machine_entry entry = {.index = storage->replay_from + i,
                                      .term = 1,
                                      .kind = MACHINE_COMMANDS,
                                      .payload = buffer_slice(&storage->replay[i])};
        check(storage, machine_apply(fixture->machine, &entry, 1, NULL, NULL, &fixture->error),
              "replay");
        storage_reached.replayed++;
    }
}

/* ---- flushes ---- */

static void write_flush(struct storage *storage) {
    struct fixture *fixture = storage->fixture;
    check(storage, machine_write_flush(fixture->machine, &fixture->error), "write a commit");
    storage->is_written = true;
}

/* If the flush was not written, the next one includes its changes. */
static void end_flush(struct storage *storage) {
    struct fixture *fixture = storage->fixture;
    struct machine_state before = machine_flushed(fixture->machine);
    bool is_written = storage->is_written;
    storage->is_written = false;
    check(storage, machine_end_flush(fixture->machine, is_written, &fixture->error),
          "end a commit");
    assert_same(machine_flushed(fixture->machine), is_written ? storage->begun : before);
    storage_reached.flushes += is_written;
    storage_reached.failures += !is_written;
    storage_reached.older +=
        is_written && storage->begun.applied_index < machine_state(fixture->machine).applied_index;
    forget_flushed(storage);
}

static void continue_flush(struct storage *storage) {
    struct machine *machine = storage->fixture->machine;
    if (!machine_is_flushing(machine)) {
        storage->begun = machine_state(machine);
        machine_begin_flush(machine);
    } else if (!storage->is_written && below(4) > 0) {
        write_flush(storage);
    } else {
        end_flush(storage);
    }
}

/* ---- files ---- */

static void compact(struct storage *storage) {
    struct fixture *fixture = storage->fixture;
    bool did_work = false;
    check(storage, machine_compact(fixture->machine, below(2) == 0, &did_work, &fixture->error),
          "merge");
    storage_reached.merges += did_work;
    if (below(2) == 0) {
        check(storage, machine_save_manifest(fixture->machine, &fixture->error),
              "list what merged");
    }
}

/* An export holds the state of the last flush before it began, regardless of later changes. */
static void continue_export(struct storage *storage) {
    struct fixture *fixture = storage->fixture;
    char path[2 * FIXTURE_PATH_SIZE];
    struct machine_options options = fixture->options;
    struct machine_state verified;
    if (storage->export == NULL) {
        storage->exported = machine_flushed(fixture->machine);
        check(storage, machine_export_begin(fixture->machine, &storage->export, &fixture->error),
              "begin a snapshot");
        return;
    }
    snprintf(path, sizeof path, "%s/image", fixture->directory);
    options.path = path;
    check(storage, machine_export_write(storage->export, path, &fixture->error), "snapshot");
    machine_export_end(storage->export);
    storage->export = NULL;
    check(storage, machine_verify(&options, &verified, &fixture->error), "verify");
    assert_same(verified, storage->exported);
    storage_reached.exports++;
}

static void drop_export(struct storage *storage) {
    machine_export_end(storage->export);
    storage->export = NULL;
}

static void open_again(struct storage *storage, struct machine_state wanted) {
    static const uint64_t rows_bytes[] = {0, 4 * KIB, 20 * KIB, 8 * MIB};
    storage->fixture->options.rows_bytes = rows_bytes[below(4)];
    fixture_open(storage->fixture);
    assert_same(machine_state(storage->fixture->machine), wanted);
}

static void crash(struct storage *storage) {
    struct machine *machine = storage->fixture->machine;
    drop_export(storage);
    struct machine_state state = machine_state(machine);
    struct machine_state flushed = machine_flushed(machine);
    if (machine_is_flushing(machine)) {
        storage->is_written = false;
        end_flush(storage);
    }
    forget_flushed(storage);
    machine_abandon(machine);
    open_again(storage, flushed);
    replay(storage);
    assert_same(machine_state(storage->fixture->machine), state);
    storage_reached.crashes++;
}

static void restart(struct storage *storage) {
    struct machine_state state = machine_state(storage->fixture->machine);
    storage_finish(storage);
    machine_close(storage->fixture->machine);
    open_again(storage, state);
    forget_flushed(storage);
}

/* Converts to the legacy format and back. */
static void convert(struct storage *storage) {
    struct fixture *fixture = storage->fixture;
    struct machine_state state = machine_state(fixture->machine);
    struct machine_state verified;
    storage_finish(storage);
    check(storage, machine_close_to_file(fixture->machine, &fixture->error), "close to a file");
    check(storage, machine_verify(&fixture->options, &verified, &fixture->error), "verify");
    assert_same(verified, state);
    open_again(storage, state);
    forget_flushed(storage);
    storage_reached.conversions++;
}

/* ---- the public interface ---- */

void storage_finish(struct storage *storage) {
    drop_export(storage);
    if (machine_is_flushing(storage->fixture->machine)) {
        end_flush(storage);
    }
}

void storage_step(struct storage *storage) {
    uint64_t pick = below(400);
    if (pick < 4) {
        restart(storage);
    } else if (pick < 8) {
        crash(storage);
    } else if (pick < 10) {
        convert(storage);
    } else if (pick < 20) {
        continue_export(storage);
    } else if (pick < 100) {
        compact(storage);
    } else if (pick < 200) {
        continue_flush(storage);
    } else if (pick < 220) {
        (void)machine_maintain(storage->fixture->machine);
    }
}

void storage_free(struct storage *storage) {
    storage_finish(storage);
    for (size_t i = 0; i < storage->n_replay; i++) {
        buffer_free(&storage->replay[i]);
    }
    mem_free(storage->replay);
    *storage = (struct storage){0};
}
