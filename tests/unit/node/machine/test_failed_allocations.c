/* Fails one of SQLite's allocations while an intact shard is opened, checked, compacted and
 * exported. No step may report corruption, and the shard must keep its data.
 *
 * One allocation fails for each place that calls SQLite. IKV_TEST_SEED selects which. */
#include <dlfcn.h>
#include <execinfo.h>

#include "base/prng.h"
#include "tests/unit/node/machine/corruption_fixture.h"

static sqlite3_mem_methods real_methods;
static uint64_t n_allocations;
static uint64_t failing; /* the number of the allocation that fails, or 0 */

/* ---- the places that call SQLite ---- */

enum { SITES_MAX = 4096, FRAMES_MAX = 64, CALLERS = 2 };

static struct site {
    uintptr_t callers;
    uint64_t n_allocations;
    uint64_t chosen;
} sites[SITES_MAX];
static size_t n_sites;
static bool is_collecting;
static struct prng prng;

static bool is_in_sqlite(void *address) {
    struct dl_find_object object;
    return _dl_find_object(address, &object) == 0 &&
           (uintptr_t)sqlite3_libversion() >= (uintptr_t)object.dlfo_map_start &&
           (uintptr_t)sqlite3_libversion() < (uintptr_t)object.dlfo_map_end;
}

/* Returns a hash of the innermost return addresses above SQLite's frames. */
static uintptr_t hash_callers(void) {
    void *frames[FRAMES_MAX];
    int n = backtrace(frames, FRAMES_MAX);
    int first = n;
    while (first > 0 && !is_in_sqlite(frames[first - 1])) {
        first--;
    }
    uintptr_t hash = 0;
    for (int i = first; i < n && i < first + CALLERS; i++) {
        hash = hash * 1000003 + (uintptr_t)frames[i];
    }
    return hash;
}

static void collect_site(void) {
    uintptr_t callers = hash_callers();
    size_t i = 0;
    while (i < n_sites && sites[i].callers != callers) {
        i++;
    }
    if (i == n_sites) {
        ASSERT(n_sites < SITES_MAX);
        sites[n_sites++] = (struct site){.callers = callers};
    }
    if (prng_below(&prng, ++sites[i].n_allocations) == 0) {
        sites[i].chosen = n_allocations;
    }
}

/* ---- the sweep ---- */

static bool fails(void) {
    bool is_failing = ++n_allocations == failing;
    if (is_collecting) {
        collect_site();
    }
    if (is_failing) {
        database_note_failed_allocation();
    }
    return is_failing;
}

static void *allocate(int size) {
    return fails() ? NULL : real_methods.xMalloc(size);
}

static void *resize(void *block, int size) {
    return fails() ? NULL : real_methods.xRealloc(block, size);
}

static void close_machine(void) {
    if (f.machine != NULL) {
        machine_abandon(f.machine);
        f.machine = NULL;
    }
}

static enum error_code run_steps(void) {
    char output[2 * FIXTURE_PATH_SIZE];
    snprintf(output, sizeof output, "%s.output", f.path);
    enum error_code code = machine_open(&f.machine, &f.options, &f.error);
    code = code == ERROR_NONE ? machine_check(f.machine, &f.error) : code;
    for (bool did_work = true; did_work && code == ERROR_NONE;) {
        code = machine_compact(f.machine, true, &did_work, &f.error);
        code = code == ERROR_NONE ? machine_save_manifest(f.machine, &f.error) : code;
    }
    code = code == ERROR_NONE ? machine_export(f.machine, output, &f.error) : code;
    close_machine();
    return code == ERROR_NONE ? machine_replace(&f.options, output, &f.error) : code;
}

/* With a `number` of 0, no allocation fails, and the run collects the sites. */
static void run_with_failure(uint64_t number) {
    snprintf(flipped, sizeof flipped, "allocation %llu", (unsigned long long)number);
    restore_images();
    n_allocations = 0;
    failing = number;
    is_collecting = number == 0;
    enum error_code code = run_steps();
    is_collecting = false;
    failing = 0;
    if (code == ERROR_CORRUPT || (code != ERROR_NONE && number == 0)) {
        fail_msg("%s: %s", flipped, f.error.message);
    }
    n_answers = 0;
    is_reported = false;
    if (succeeds(machine_open(&f.machine, &f.options, &f.error))) {
        verify();
        ask_everything();
    }
    close_machine();
    if (is_reported) {
        fail_msg("%s: the shard is now corrupt: %s", flipped, f.error.message);
    }
}

static void sweep(void) {
    prng_seed(&prng, tests_seed());
    close_and_save_images();
    f.machine = NULL;
    n_sites = 0;
    run_with_failure(0);
    assert_true(n_sites > 20);
    for (size_t i = 0; i < n_sites; i++) {
        run_with_failure(sites[i].chosen);
    }
    restore_images();
    free_images();
}

TEST_WITH(a_shard, setup_shard, teardown) {
    sweep();
}

TEST_WITH(a_legacy_shard, setup_shard, teardown) {
    make_old_form(&f);
    sweep();
}

TEST_WITH(a_shard_with_legacy_values, setup_shard, teardown) {
    leave_only_values_in_a_legacy_file();
    sweep();
}

/* Only some of its allocations make the check report a fault, so each one fails in turn. */
TEST_WITH(every_allocation_of_an_integrity_check, setup_shard, teardown) {
    const struct database *database = &f.machine->tables.database;
    /* SQLite keeps a few page buffers, so the check of a small file allocates none. */
    const char *grow = "CREATE TABLE padding AS SELECT zeroblob(400000)";
    assert_int_equal(database_execute(database, grow, &f.error), ERROR_NONE);
    do {
        (void)sqlite3_db_release_memory(database->handle);
        n_allocations = 0;
        failing++;
        enum error_code code = database_check_pages(database, &f.error);
        assert_true(code == ERROR_NONE || (code == ERROR_NOMEM && n_allocations >= failing));
    } while (n_allocations >= failing);
    assert_true(failing > 1);
    failing = 0;
}

int main(void) {
    ASSERT(sqlite3_config(SQLITE_CONFIG_GETMALLOC, &real_methods) == SQLITE_OK);
    sqlite3_mem_methods methods = real_methods;
    methods.xMalloc = allocate;
    methods.xRealloc = resize;
    ASSERT(sqlite3_config(SQLITE_CONFIG_MALLOC, &methods) == SQLITE_OK);
    return tests_run(NULL, NULL);
}
