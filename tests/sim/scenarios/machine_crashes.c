/* State machines under power losses, failed syncs, full disks and kills. The faults hit flushes,
 * compactions, exports, legacy file conversions and snapshot installations.
 *
 * Entry i is the same in every process, so the digests of a run without faults define the expected
 * state at each index. */
#include "base/assert.h"
#include "node/lsm/file/bundle.h"
#include "os/files.h"
#include "tests/sim/scenarios/machine_process.h"
#include "tests/sim/thresholds.h"

enum { ENTRIES = 3000, RESTARTS = 300, GROUP_MAX = 6 };

static uint64_t digests[ENTRIES + 1];

/* The log indexes that the processes so far have reached. */
static struct {
    uint64_t applied;
    uint64_t flushed; /* must survive any crash */
} progress;

/* ---- the entries ---- */

static void random_set(struct buffer *batch, struct prng *random) {
    char key[16];
    static uint8_t value[4000];
    uint64_t fill = prng_next(random);
    size_t size = (size_t)prng_below(random, prng_below(random, 6) == 0 ? sizeof value : 120);
    for (size_t i = 0; i < size; i++) {
        value[i] = (uint8_t)(fill >> (i % 8 * 8));
    }
    snprintf(key, sizeof key, "key-%u", (unsigned)prng_below(random, 300));
    bool expires = prng_below(random, 3) == 0;
    batch_set(batch, prng_below(random, 2) == 0 ? "p" : "q", slice_of(key), slice_make(value, size),
              0, expires ? COMMAND_EXPIRY_AFTER : COMMAND_EXPIRY_NONE,
              expires ? 1 + prng_below(random, 500) : 0);
}

static void expect_no_error(enum error_code code) {
    if (code != ERROR_NONE) {
        sim_fail("EXPECTED no such error: %s", f.error.message);
    }
}

static void make_batch(struct buffer *batch, uint64_t index) {
    struct prng random;
    prng_seed(&random, index);
    batch_begin(batch, 1000 + 10 * index, FIXTURE_QUOTA);
    if (index == 1) {
        fixture_add_levels(batch);
    }
    for (uint64_t n = prng_below(&random, 8); n > 0; n--) {
        random_set(batch, &random);
    }
    if (prng_below(&random, 4) == 0) {
        char key[16];
        snprintf(key, sizeof key, "key-%u", (unsigned)prng_below(&random, 300));
        struct slice deleted = slice_of(key);
        batch_delete(batch, "q", &deleted, 1);
    }
    if (prng_below(&random, 150) == 0) {
        batch_plain(batch, COMMAND_CLEAR, "p");
    }
}

static uint64_t term_of(uint64_t index) {
    return 1 + index / 100;
}

static uint64_t applied_index(void) {
    return machine_state(f.machine).applied_index;
}

/* Applies entries up to `last`, at most GROUP_MAX. */
static enum error_code try_apply_up_to(uint64_t last) {
    struct buffer batches[GROUP_MAX] = {0};
    struct machine_entry entries[GROUP_MAX];
    uint64_t first = applied_index() + 1;
    unsigned n = (unsigned)(last - first + 1);
    ASSERT(n <= GROUP_MAX && last <= ENTRIES);
    for (unsigned i = 0; i < n; i++) {
        make_batch(&batches[i], first + i);
        entries[i] = (struct machine_entry){.index = first + i,
                                            .term = term_of(first + i),
                                            .kind = MACHINE_COMMANDS,
                                            .payload = buffer_slice(&batches[i])};
    }
    progress.applied = last > progress.applied ? last : progress.applied;
    enum error_code code = machine_apply(f.machine, entries, n, NULL, NULL, &f.error);
    for (unsigned i = 0; i < n; i++) {
        buffer_free(&batches[i]);
    }
    return code;
}

static void apply_up_to(uint64_t last) {
    while (applied_index() < last) {
        uint64_t next = applied_index() + GROUP_MAX;
        EXPECT(try_apply_up_to(next < last ? next : last) == ERROR_NONE);
    }
}

static void record_digests(void *data) {
    (void)data;
    open_machine();
    for (uint64_t i = 1; i <= ENTRIES; i++) {
        apply_up_to(i);
        digests[i] = machine_state(f.machine).digest;
    }
    fixture_end(&f);
}

/* Checks that the machine has the expected state for its index. */
static void check(void) {
    EXPECT(machine_state(f.machine).digest == digests[applied_index()]);
    fixture_recount(&f);
}

static void reset_disk_and_progress(void) {
    disk_wipe(standalone_disk());
    memset(&progress, 0, sizeof progress);
}

static void begin_with_digests(void) {
    run_to_clean_exit(record_digests, NULL);
    reset_disk_and_progress();
}

/* ---- crashes at any point ---- */

static uint64_t kept; /* entries that survived although no flush had confirmed them */
static uint64_t lost;

/* All flushed entries must be present, and no entry may be partly applied. */
static void open_again(void) {
    open_machine();
    EXPECT(applied_index() >= progress.flushed && applied_index() <= progress.applied);
    kept += applied_index() - progress.flushed;
    lost += progress.applied - applied_index();
    progress.applied = applied_index();
    progress.flushed = applied_index();
    check();
}

/* Sometimes applies further entries during the flush. */
static enum error_code try_flush(void) {
    uint64_t index = applied_index();
    machine_begin_flush(f.machine);
    if (index + GROUP_MAX <= ENTRIES && kernel_random(2) == 0) {
        apply_up_to(index + kernel_random(GROUP_MAX));
    }
    enum error_code code = machine_write_flush(f.machine, &f.error);
    enum error_code ended = machine_end_flush(f.machine, code == ERROR_NONE, &f.error);
    code = code == ERROR_NONE ? ended : code;
    progress.flushed = code == ERROR_NONE ? index : progress.flushed;
    return code;
}

static enum error_code try_compact(void) {
    bool is_idle = kernel_random(2) == 0;
    bool did_work = true;
    enum error_code code = ERROR_NONE;
    while (did_work && code == ERROR_NONE) {
        code = machine_compact(f.machine, is_idle, &did_work, &f.error);
        code = code == ERROR_NONE ? machine_save_manifest(f.machine, &f.error) : code;
    }
    return code;
}

/* Checks that the file holds the expected state for `index`. */
static void check_file(const char *path, uint64_t index) {
    struct machine_options options = f.options;
    struct machine_state state;
    options.path = path;
    if (machine_verify(&options, &state, &f.error) != ERROR_NONE) {
        sim_fail("EXPECTED %s to be sound: %s", path, f.error.message);
    }
    EXPECT(state.applied_index == index && state.digest == digests[index]);
}

static enum error_code try_export(void) {
    uint64_t index = applied_index();
    enum error_code code = machine_export(f.machine, "/exported", &f.error);
    if (code == ERROR_NONE) {
        progress.flushed = index;
        check_file("/exported", index);
    }
    return code;
}

/* Converts to the legacy format and back, as a downgrade and an upgrade do. */
static void convert_format(void) {
    uint64_t index = applied_index();
    expect_no_error(machine_close_to_file(f.machine, &f.error));
    progress.flushed = index;
    check_file(f.path, index);
    fixture_open(&f);
    EXPECT(applied_index() == index);
}

/* Stages a snapshot, usually as hard links. A shard with a legacy file is always copied. */
static void stage(void) {
    struct machine_export *export = NULL;
    struct bundle_parts parts = {0};
    bool is_linked = false;
    expect_no_error(files_remove_all("/staged", "", &f.error));
    expect_no_error(machine_flush(f.machine, &f.error));
    expect_no_error(machine_export_begin(f.machine, &export, &f.error));
    if (kernel_random(3) != 0) {
        expect_no_error(machine_export_link(export, "/staged", &parts, &is_linked, &f.error));
    }
    expect_no_error(is_linked ? ERROR_NONE : machine_export_write(export, "/staged", &f.error));
    machine_export_end(export);
    bundle_parts_free(&parts);
    check_file("/staged", applied_index());
}

/* Installs a newer snapshot from another replica. */
static void install(void) {
    struct machine *own = f.machine;
    struct machine_options peer = f.options;
    uint64_t last = applied_index() + 1 + kernel_random(20);
    peer.path = "/peer";
    expect_no_error(machine_open(&f.machine, &peer, &f.error));
    last = last > applied_index() ? last : applied_index();
    if (last <= ENTRIES) {
        apply_up_to(last);
        stage();
    }
    machine_close(f.machine);
    f.machine = own;
    if (last <= ENTRIES && last > applied_index()) {
        machine_close(own);
        progress.applied = last; /* The peer may have reached this index in an earlier process. */
        expect_no_error(machine_replace(&f.options, "/staged", &f.error));
        progress.flushed = last;
        fixture_open(&f);
        EXPECT(applied_index() == last);
    }
}

static void work_on_files(void) {
    uint64_t pick = kernel_random(60);
    if (pick < 20) {
        expect_no_error(try_flush());
    } else if (pick < 40) {
        expect_no_error(try_compact());
    } else if (pick < 42) {
        expect_no_error(try_export());
    } else if (pick < 43) {
        convert_format();
    } else if (pick < 44) {
        install();
    }
}

/* Works until the process crashes, which happens during or soon after startup. */
static void run_until_crash(void *data) {
    struct disk *disk = standalone_disk();
    (void)data;
    open_again();
    process_current()->die_after_ios = 1 + kernel_random(kernel_random(2) == 0 ? 100 : 1000);
    disk->faults.database_sync_error =
        !disk->has_failed_database_sync && kernel_random(3) == 0 ? 0.2 : 0;
    while (applied_index() + GROUP_MAX <= ENTRIES) {
        apply_up_to(applied_index() + 1 + kernel_random(GROUP_MAX));
        work_on_files();
        if (kernel_random(50) == 0) {
            process_kill(process_current(), "killed between two calls of the disk");
        }
    }
    fixture_end(&f);
}

static bool exit_reason_contains(const char *words) {
    return strstr(last_exit_reason(), words) != NULL;
}

/* After a failed sync, the next process finds data in the page cache that the disk lacks. This
 * shows only when the power fails. */
SCENARIO_SEEDS(a_machine_keeps_every_promise, 2) {
    struct disk *disk = standalone_disk();
    unsigned failed_syncs = 0;
    begin_with_digests();
    /* Failed syncs are random, so some seeds need more restarts to meet enough of them. */
    for (unsigned life = 0; life < RESTARTS || failed_syncs <= RESTARTS / 20; life++) {
        EXPECT(life < 4 * RESTARTS);
        uint64_t calls = kernel_random(3) == 0 ? 1 + kernel_random(200) : 0;
        bool is_lucky = !disk->has_failed_database_sync && kernel_random(3) == 0;
        if (kernel_random(2) == 0) { /* Otherwise, a start with many syncs might never succeed. */
            disk->faults.database_sync_error = 0;
        }
        if (process_run(run_until_crash, NULL, calls,
                        is_lucky ? DIES_OF_PROCESS_CRASH : DIES_OF_POWER_LOSS)) {
            reset_disk_and_progress();
        } else {
            failed_syncs += exit_reason_contains("fsync") ? 1 : 0;
        }
    }
    EXPECT(kept > 0 && lost > 0 && failed_syncs > RESTARTS / 20);
}

static void create(void *data) {
    open_machine();
    *(bool *)data = true;
    process_kill(process_current(), "power loss");
}

static void check_new_database(void *data) {
    (void)data;
    begin_machine();
    EXPECT(machine_exists(&f.options));
    fixture_open(&f);
    EXPECT(applied_index() == 0);
    fixture_end(&f);
}

static void work_a_little(void *data) {
    (void)data;
    open_again();
    apply_up_to(applied_index() + 3);
    check();
    fixture_end(&f);
}

/* The new database is durable before machine_open() returns. */
SCENARIO_SEEDS(power_fails_while_a_database_is_created, 5) {
    bool created = false;
    unsigned calls = 0;
    begin_with_digests();
    while (!created) {
        reset_disk_and_progress();
        EXPECT(!process_run(create, &created, ++calls, DIES_OF_POWER_LOSS));
        if (!created) {
            run_to_clean_exit(work_a_little, NULL);
        }
    }
    EXPECT(calls > 10);
    for (unsigned i = 0; i < 10; i++) {
        reset_disk_and_progress();
        EXPECT(!process_run(create, &created, 0, DIES_OF_POWER_LOSS));
        run_to_clean_exit(check_new_database, NULL);
    }
}

/* ---- installing a snapshot ---- */

/* The shard and the snapshot have several files with the same numbers. */
static void make_shard_and_snapshot(void *data) {
    (void)data;
    for (uint64_t last = 60; last <= 120; last += 60) {
        begin_machine();
        f.options.path = last == 60 ? f.path : "/peer";
        fixture_open(&f);
        while (applied_index() < last) {
            apply_up_to(applied_index() + 20);
            expect_no_error(machine_flush(f.machine, &f.error));
        }
        if (last == 120) {
            stage();
        }
        fixture_end(&f);
    }
    expect_no_error(files_sync_directory_of("/staged", &f.error));
}

static void replace_shard(void *data) {
    begin_machine();
    expect_no_error(machine_replace(&f.options, "/staged", &f.error));
    *(bool *)data = true;
    process_kill(process_current(), "power loss");
}

static void find_old_or_new(void *data) {
    open_machine();
    EXPECT(applied_index() == 120 || (applied_index() == 60 && !*(bool *)data));
    check();
    fixture_end(&f);
}

/* The power fails a second time while the next start resumes the installation. */
SCENARIO_SEEDS(power_fails_while_files_are_put_in_place, 6) {
    bool is_replaced = false;
    begin_with_digests();
    run_to_clean_exit(make_shard_and_snapshot, NULL);
    const struct disk *prepared = standalone_disk();
    for (unsigned calls = 1; !is_replaced; calls++) {
        prepared->host->disk = disk_clone(prepared, prepared->host);
        EXPECT(!process_run(replace_shard, &is_replaced, calls, DIES_OF_POWER_LOSS));
        (void)process_run(find_old_or_new, &is_replaced, 1 + kernel_random(30), DIES_OF_POWER_LOSS);
        run_to_clean_exit(find_old_or_new, &is_replaced);
        disk_wipe(standalone_disk());
    }
}

/* ---- a full disk ---- */

/* Lets `writes` writes succeed and fails the next one, or all later ones with `stays_full`. */
static void fill_after(uint64_t writes, bool stays_full) {
    standalone_disk()->writes_until_full = writes + 1;
    standalone_disk()->stays_full = stays_full;
}

static void free_space(void) {
    standalone_disk()->writes_until_full = 0;
}

/* Fails each disk write of `work` in turn with ENOSPC. The state must not change. */
static unsigned try_until_it_works(enum error_code (*work)(void)) {
    for (unsigned refused = 0;; refused++) {
        fill_after(refused, refused % 2 == 0);
        enum error_code code = work();
        free_space();
        EXPECT(machine_state(f.machine).digest == digests[applied_index()]);
        if (code == ERROR_NONE) {
            return refused;
        }
        EXPECT(code == ERROR_NOSPACE || code == ERROR_BUSY);
        if (refused % 4 == 0) {
            check(); /* This also flushes. */
            apply_up_to(applied_index() + 1);
        }
    }
}

static void work_on_full_disk(void *data) {
    static enum error_code (*const works[])(void) = {try_flush, try_compact, try_export};
    unsigned refused[3] = {0};
    (void)data;
    open_machine();
    for (unsigned i = 0; i < 60; i++) {
        apply_up_to(applied_index() + GROUP_MAX);
        refused[i % 3] += try_until_it_works(works[i % 3]);
        check();
    }
    EXPECT(refused[0] > 40 && refused[1] > 10 && refused[2] > 40);
    fixture_reopen(&f);
    check();
    fixture_end(&f);
}

/* A flush, compaction or export that runs out of space is complete after a retry. */
SCENARIO(a_full_disk_loses_nothing) {
    begin_with_digests();
    run_to_clean_exit(work_on_full_disk, NULL);
}

static void write_small_files_on_full_disk(void *data) {
    unsigned refused_merges = 0;
    (void)data;
    open_machine();
    for (uint64_t writes = 0; writes < 40; writes++) {
        apply_up_to(applied_index() + 2);
        fill_after(writes, true);
        enum error_code code = machine_flush(f.machine, &f.error);
        EXPECT(code == ERROR_NONE || code == ERROR_NOSPACE);
        free_space();
        expect_no_error(machine_flush(f.machine, &f.error));
        fill_after(writes / 2, true);
        code = try_compact();
        EXPECT(code == ERROR_NONE || code == ERROR_NOSPACE);
        refused_merges += code == ERROR_NOSPACE;
        free_space();
    }
    EXPECT(refused_merges > 0);
    uint64_t digest = machine_state(f.machine).digest;
    expect_no_error(try_compact());
    fixture_reopen(&f);
    expect_no_error(machine_check(f.machine, &f.error));
    EXPECT(machine_state(f.machine).digest == digest);
    fixture_end(&f);
}

/* With production thresholds, only a file of several MiB is written before it is complete. */
SCENARIO(a_disk_fills_in_the_middle_of_an_sstable_or_blob_file) {
    thresholds_minimize();
    run_to_clean_exit(write_small_files_on_full_disk, NULL);
}

static unsigned open_on_full_disk(void) {
    unsigned refused = 0;
    begin_machine();
    for (uint64_t writes = 0; f.machine == NULL; writes++) {
        fill_after(writes, true);
        enum error_code code = machine_open(&f.machine, &f.options, &f.error);
        free_space();
        expect_no_error(code == ERROR_NOSPACE ? ERROR_NONE : code);
        refused += code == ERROR_NOSPACE ? 1 : 0;
    }
    return refused;
}

static void write_old_form_on_full_disk(uint64_t index) {
    enum error_code code = ERROR_NOSPACE;
    for (uint64_t writes = 0; code != ERROR_NONE; writes++) {
        fill_after(writes, true);
        code = machine_close_to_file(f.machine, &f.error);
        free_space();
        f.machine = NULL;
        EXPECT(code == ERROR_NONE || code == ERROR_NOSPACE);
        if (code != ERROR_NONE) {
            fixture_open(&f);
            EXPECT(applied_index() == index);
        }
    }
}

static void convert_on_full_disk(void *data) {
    (void)data;
    EXPECT(open_on_full_disk() > 2);
    apply_up_to(500);
    check();
    write_old_form_on_full_disk(500);
    EXPECT(open_on_full_disk() > 5);
    EXPECT(applied_index() == 500);
    check();
    apply_up_to(600);
    fixture_reopen(&f);
    check();
    fixture_end(&f);
}

SCENARIO(a_disk_is_full_while_a_machine_opens_or_changes_its_form) {
    begin_with_digests();
    run_to_clean_exit(convert_on_full_disk, NULL);
}

static void make_legacy_file(void *data) {
    open_machine();
    apply_up_to(10);
    *(uint64_t *)data = machine_state(f.machine).digest;
    expect_no_error(machine_close_to_file(f.machine, &f.error));
    f.machine = NULL;
    fixture_end(&f);
}

static void convert_with_failure(void *data) {
    begin_machine();
    standalone_disk()->calls_until_failure = *(const uint64_t *)data;
    enum error_code code = machine_open(&f.machine, &f.options, &f.error);
    /* A file that cannot be read counts as corrupt, also in SQLite's integrity check. */
    bool is_unreadable =
        code == ERROR_CORRUPT && (strstr(f.error.message, "cannot read") != NULL ||
                                  strstr(f.error.message, "in database main") != NULL);
    expect_no_error(code == ERROR_IO || is_unreadable ? ERROR_NONE : code);
    fixture_end(&f);
}

static void check_converted(void *data) {
    open_machine();
    EXPECT(machine_state(f.machine).digest == *(const uint64_t *)data);
    fixture_recount(&f);
    fixture_end(&f);
}

SCENARIO(each_failing_call_of_a_conversion_loses_nothing) {
    uint64_t digest = 0;
    uint64_t call = 0;
    for (bool has_failed = true; has_failed;) {
        disk_wipe(standalone_disk());
        run_to_clean_exit(make_legacy_file, &digest);
        call++;
        EXPECT(process_run(convert_with_failure, &call, 0, DIES_OF_PROCESS_CRASH) ||
               exit_reason_contains("sync"));
        has_failed = standalone_disk()->calls_until_failure == 0;
        standalone_disk()->calls_until_failure = 0;
        run_to_clean_exit(check_converted, &digest);
    }
    EXPECT(call > 20);
}

/* ---- snapshots ---- */

static void flush_and_compact_all(void) {
    bool did_work = true;
    expect_no_error(machine_flush(f.machine, &f.error));
    while (did_work) {
        expect_no_error(machine_compact(f.machine, true, &did_work, &f.error));
        expect_no_error(machine_save_manifest(f.machine, &f.error));
    }
}

static void read_old_files(void *data) {
    struct machine_export *export = NULL;
    (void)data;
    open_machine();
    apply_up_to(300);
    expect_no_error(machine_flush(f.machine, &f.error));
    apply_up_to(400);
    expect_no_error(machine_export_begin(f.machine, &export, &f.error));
    for (uint64_t last = 400; last <= 1200; last += 100) {
        apply_up_to(last);
        flush_and_compact_all();
    }
    EXPECT(machine_export_snapshot(export).index == 300);
    EXPECT(machine_export_snapshot(export).term == term_of(300));
    expect_no_error(machine_export_write(export, "/exported", &f.error));
    machine_export_end(export);
    check_file("/exported", 300);
    check();
    fixture_end(&f);
}

/* This holds however often compaction replaces the snapshot's files. */
SCENARIO(a_snapshot_stays_as_it_was) {
    begin_with_digests();
    run_to_clean_exit(read_old_files, NULL);
}

/* ---- idempotency sessions ---- */

/* Includes retries, a result that fills a page, and sessions that open and close. */
static void make_idempotent_writes(uint64_t round) {
    begin();
    for (uint64_t i = 0; i < 50; i++) {
        add_incr(&f.batch, 1, 1 + round * 30 + i, 0, "n");
    }
    add_swap(1, 5000 + round, "k", 3000, 'a');
    add_incr(&f.batch, 1, 6000 + round, 1 + round * 30, "n");
    add_open(10 + (unsigned)round, TTL_MS);
    add_close(round == 6 ? 2 : 9 + (unsigned)round);
}

static void write_idempotent_on_full_disk(void *data) {
    unsigned refused = 0;
    (void)data;
    open_machine();
    open_session(1, TTL_MS);
    open_session(2, TTL_MS);
    for (uint64_t round = 0; round < 12; round++) {
        make_idempotent_writes(round);
        fixture_apply_only(&f);
        struct machine_state before = machine_state(f.machine);
        enum error_code code = ERROR_NOSPACE;
        for (uint64_t writes = 0; code != ERROR_NONE; writes++) {
            fill_after(writes, round % 2 == 0);
            code = machine_flush(f.machine, &f.error);
            free_space();
            EXPECT(code == ERROR_NONE || code == ERROR_NOSPACE);
            EXPECT(machine_state(f.machine).digest == before.digest);
            EXPECT(machine_state(f.machine).next_expiry_ms == before.next_expiry_ms);
            refused += code == ERROR_NOSPACE ? 1 : 0;
        }
        fixture_recount(&f);
    }
    EXPECT(refused > 50);
    fixture_reopen(&f);
    fixture_recount(&f);
    fixture_expect(&f, "p", "n", "392"); /* 50 + 11 * 30 and one more in each round */
    fixture_end(&f);
}

/* Each disk write fails in turn, and the stored results must be complete in the end. */
SCENARIO(sessions_survive_failed_flushes) {
    run_to_clean_exit(write_idempotent_on_full_disk, NULL);
}

static void expire_sessions_on_full_disk(void *data) {
    (void)data;
    open_machine();
    begin();
    fixture_add_levels(&f.batch);
    for (unsigned session = 1; session <= MACHINE_PURGE_STEP + 1; session++) {
        add_open(session, TTL_MS);
    }
    add_swap(1, 1, "k", 3000, 'a');
    add_swap(1, 2, "k", 3000, 'b');
    fixture_apply_only(&f);
    expect_no_error(machine_flush(f.machine, &f.error));
    now_ms += 2 * (uint64_t)TTL_MS;
    for (unsigned step = 0; step < 2; step++) {
        EXPECT(machine_state(f.machine).sessions > 0);
        begin();
        fixture_apply_only(&f);
        uint64_t digest = machine_state(f.machine).digest;
        fill_after(0, true);
        EXPECT(machine_flush(f.machine, &f.error) == ERROR_NOSPACE);
        free_space();
        fixture_reopen(&f);
        fixture_recount(&f);
        EXPECT(machine_state(f.machine).digest == digest);
    }
    EXPECT(machine_state(f.machine).sessions == 0);
    fixture_end(&f);
}

/* More sessions expire than one entry purges, so the shard is reopened with expired ones. */
SCENARIO(expired_sessions_are_purged_across_failed_flushes_and_restarts) {
    run_to_clean_exit(expire_sessions_on_full_disk, NULL);
}

enum { RESTORE_BASE = 1000000 };

static void open_one_session(void *data) {
    (void)data;
    open_machine();
    open_session(1, TTL_MS);
    expect_number(1, 1, 0, 1);
    fixture_end(&f);
}

static void rebase(void *data) {
    open_machine();
    process_current()->die_after_ios = *(const uint64_t *)data;
    expect_no_error(machine_rebase(f.machine, RESTORE_BASE, &f.error));
    process_current()->die_after_ios = 0;
    EXPECT(applied_index() == RESTORE_BASE && machine_state(f.machine).sessions == 0);
    EXPECT(machine_rebase(f.machine, RESTORE_BASE - 1, &f.error) == ERROR_INVALID);
    fixture_expect(&f, "p", "n", "1");
    fixture_recount(&f);
    fixture_end(&f);
}

SCENARIO(a_power_loss_at_each_call_of_a_rebase_revives_no_session) {
    uint64_t call = 0;
    for (bool has_finished = false; !has_finished;) {
        disk_wipe(standalone_disk());
        run_to_clean_exit(open_one_session, NULL);
        call++;
        has_finished = process_run(rebase, &call, 0, DIES_OF_POWER_LOSS);
        run_to_clean_exit(rebase, &(uint64_t){0});
    }
    EXPECT(call > 2);
}

static void flush_with_failure(void *data) {
    open_machine();
    expect_number(1, 2, 0, 2);
    standalone_disk()->calls_until_failure = *(const uint64_t *)data;
    enum error_code code = machine_flush(f.machine, &f.error);
    expect_no_error(code == ERROR_IO ? ERROR_NONE : code);
    machine_abandon(f.machine);
    f.machine = NULL;
    fixture_end(&f);
}

static void repeat_write(void *data) {
    (void)data;
    open_machine();
    expect_number(1, 2, 0, 2);
    fixture_expect(&f, "p", "n", "2");
    fixture_recount(&f);
    fixture_end(&f);
}

SCENARIO(each_failing_call_of_a_flush_keeps_a_write_with_its_session) {
    uint64_t call = 0;
    for (bool has_failed = true; has_failed;) {
        disk_wipe(standalone_disk());
        run_to_clean_exit(open_one_session, NULL);
        call++;
        EXPECT(process_run(flush_with_failure, &call, 0, DIES_OF_PROCESS_CRASH) ||
               exit_reason_contains("sync"));
        has_failed = standalone_disk()->calls_until_failure == 0;
        standalone_disk()->calls_until_failure = 0;
        run_to_clean_exit(repeat_write, NULL);
    }
    EXPECT(call > 5);
}

static void compact_one_overwritten_key(void *data) {
    enum { VERSIONS = 12, STEPS_MAX = 200 };
    bool did_work = true;
    (void)data;
    open_machine();
    for (unsigned i = 0; i < VERSIONS; i++) {
        begin();
        batch_set(&f.batch, "p", slice_of("k"), slice_of("a value in a blob file"), 0,
                  COMMAND_EXPIRY_NONE, 0);
        fixture_apply_only(&f);
        machine_begin_flush(f.machine);
        expect_no_error(machine_write_flush(f.machine, &f.error));
        expect_no_error(machine_end_flush(f.machine, true, &f.error));
    }
    for (unsigned steps = 0; did_work; steps++) {
        EXPECT(steps < STEPS_MAX);
        expect_no_error(machine_compact(f.machine, true, &did_work, &f.error));
        expect_no_error(machine_save_manifest(f.machine, &f.error));
    }
    fixture_recount(&f);
    fixture_end(&f);
}

SCENARIO(compaction_ends_when_one_key_has_more_dead_values_than_a_step_allows) {
    thresholds_minimize();
    run_to_clean_exit(compact_one_overwritten_key, NULL);
}
