#include "node/cluster/recovery/log_scanner.h"

#include <inttypes.h>

#include "base/mem.h"
#include "node/machine/persist/recovery.h"
#include "node/process/logging.h"

enum { READ_ENTRIES = 4096, READ_BYTES = 1 << 20, WARN_EVERY_MS = 10000 };

struct log_scanner {
    const struct local_node *local;
    struct shards *shards;
    struct splitter *splitter;
    bool is_reading;
    unsigned reading_shard;
    uint64_t warned_ms;
    uint64_t level;
    struct log_position scanned[LIMIT_SHARDS]; /* the last entry that was examined */
    unsigned n_reading;
    uint64_t suspect_until[LIMIT_SHARDS];      /* A read of the entries before it has failed. */
    struct log_position corrupt[LIMIT_SHARDS]; /* the first unapplied entry that is corrupt */
    struct log_position last_corrupt[LIMIT_SHARDS];
    bool scans_all[LIMIT_SHARDS]; /* includes applied entries, and continues after corrupt ones */
};

struct log_scanner *log_scanner_new(const struct local_node *local, struct shards *shards,
                                    struct splitter *splitter) {
    struct log_scanner *scanner = mem_zalloc(1, sizeof *scanner);
    scanner->local = local;
    scanner->shards = shards;
    scanner->splitter = splitter;
    return scanner;
}

static struct log_position position_at(const struct log *log, unsigned shard, uint64_t index) {
    struct log_position position = {.index = index};
    enum log_entry_kind kind;
    return log_lookup(log, shard, index, &position.term, &kind) ? position
                                                                : (struct log_position){0};
}

uint64_t log_scanner_level(const struct log_scanner *scanner) {
    return scanner->level;
}

bool log_scanner_find_damage(const struct log_scanner *scanner, unsigned shard,
                             struct log_position *last) {
    const struct log *log = shards_log(scanner->shards);
    const struct machine_state *state = &shards_get(scanner->shards, shard)->state;
    const struct log_position corrupt = scanner->corrupt[shard];
    if (corrupt.index <= state->applied_index ||
        position_at(log, shard, corrupt.index).term != corrupt.term) {
        return false;
    }
    *last = corrupt.index - 1 > state->applied_index
                ? position_at(log, shard, corrupt.index - 1)
                : (struct log_position){state->applied_index, state->applied_term};
    return true;
}

uint64_t log_scanner_replay_start(const struct log_scanner *scanner, unsigned shard) {
    const struct log *log = shards_log(scanner->shards);
    const struct log_position corrupt = scanner->last_corrupt[shard];
    bool is_damaged =
        corrupt.index > 0 && position_at(log, shard, corrupt.index).term == corrupt.term;
    return is_damaged ? corrupt.index + 1 : log_state(log, shard).first;
}

static uint64_t applied_index(const struct log_scanner *scanner, unsigned shard) {
    return shards_get(scanner->shards, shard)->state.applied_index;
}

/* The scan starts again if a new leader has replaced the entries that it has examined. */
static uint64_t next_index(const struct log_scanner *scanner, unsigned shard) {
    const struct log *log = shards_log(scanner->shards);
    const struct log_position scanned = scanner->scanned[shard];
    uint64_t known = scanner->scans_all[shard] ? 0 : applied_index(scanner, shard);
    if (scanned.index > known && position_at(log, shard, scanned.index).term == scanned.term) {
        known = scanned.index;
    }
    uint64_t first = log_state(log, shard).first;
    return known >= first ? known + 1 : first;
}

/* Takes over the entry's reference. */
static void examine(struct log_scanner *scanner, unsigned shard, uint64_t index,
                    struct log_entry entry) {
    struct slot_map listed = {.n_bootstrap_shards = scanner->local->config->shards};
    if (entry.kind == LOG_ENTRY_COMMAND && index > applied_index(scanner, shard) &&
        !scanner->local->is_stopping) {
        machine_merge_listed_splits(payload_slice(entry.payload), &listed);
        splitter_learn(scanner->splitter, &listed);
        uint64_t level = machine_entry_level(payload_slice(entry.payload));
        scanner->level = level > scanner->level ? level : scanner->level;
    }
    scanner->scanned[shard] = (struct log_position){index, entry.term};
    slot_map_free(&listed);
    payload_unref(entry.payload);
}

static void note_corrupt(struct log_scanner *scanner, unsigned shard, uint64_t index) {
    const struct log_position corrupt = position_at(shards_log(scanner->shards), shard, index);
    struct log_position last;
    if (index > applied_index(scanner, shard) &&
        (!log_scanner_find_damage(scanner, shard, &last) || index <= last.index)) {
        scanner->corrupt[shard] = corrupt;
    }
    if (index >= log_scanner_replay_start(scanner, shard)) {
        scanner->last_corrupt[shard] = corrupt;
    }
    if (scanner->scans_all[shard]) {
        scanner->scanned[shard] = corrupt;
    }
    say_warn("ignoring the unreadable part of a log", "shard=%u index=%" PRIu64 " detail=%s", shard,
             index, "the log is corrupt; replace this node after the recovery");
}

static void on_read(void *data, enum error_code code, uint64_t first, struct log_entry *entries,
                    unsigned n) {
    struct log_scanner *scanner = data;
    unsigned shard = scanner->reading_shard;
    scanner->is_reading = false;
    for (unsigned i = 0; i < n; i++) {
        examine(scanner, shard, first + i, entries[i]);
    }
    /* The error does not name the entry, so the scan repeats the range one entry at a time. */
    if (code == ERROR_CORRUPT && scanner->n_reading > 1) {
        scanner->suspect_until[shard] = first + scanner->n_reading;
    } else if (code == ERROR_CORRUPT) {
        note_corrupt(scanner, shard, first);
    }
    /* The error may be temporary, and the entries may list a split, so the next survey retries. */
    if (code == ERROR_IO && local_log_is_due(&scanner->warned_ms, WARN_EVERY_MS)) {
        say_warn("cannot read the log for a recovery; retrying",
                 "shard=%u index=%" PRIu64 " detail=%s", shard, first,
                 "the plan waits for this node; if its disk has failed, stop the node");
    }
    if ((n > 0 || code == ERROR_CORRUPT) && !scanner->local->is_stopping) {
        (void)log_scanner_catch_up(scanner);
    }
}

/* New entries are cached, so the scan reaches the end even of a log that keeps growing. */
static void scan_shard(struct log_scanner *scanner, unsigned shard) {
    struct log *log = shards_log(scanner->shards);
    bool scans_all = shard_is_quarantined(shards_get(scanner->shards, shard));
    if (scans_all != scanner->scans_all[shard]) {
        scanner->scans_all[shard] = scans_all;
        scanner->scanned[shard] = (struct log_position){0};
    }
    uint64_t index = next_index(scanner, shard);
    struct log_position last = {.index = log_state(log, shard).last};
    bool is_damaged = !scans_all && log_scanner_find_damage(scanner, shard, &last);
    uint64_t end = is_damaged ? scanner->corrupt[shard].index : last.index + 1;
    for (struct log_entry entry; index < end && log_cached(log, shard, index, &entry); index++) {
        examine(scanner, shard, index, entry);
    }
    if (index < end) {
        scanner->is_reading = true;
        scanner->reading_shard = shard;
        uint64_t most = index < scanner->suspect_until[shard] ? 1 : READ_ENTRIES;
        scanner->n_reading = (unsigned)(end - index < most ? end - index : most);
        log_read(log, shard, index, scanner->n_reading, READ_BYTES, on_read, scanner);
    }
}

bool log_scanner_catch_up(struct log_scanner *scanner) {
    for (unsigned i = 0; i < shards_count(scanner->shards) && !scanner->is_reading; i++) {
        splitter_on_shard_event(scanner->splitter, i); /* for the entries that were just applied */
        scan_shard(scanner, i);
    }
    return !scanner->is_reading;
}
