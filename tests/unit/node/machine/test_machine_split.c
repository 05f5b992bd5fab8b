/* The entry SPLIT, as parent and child apply it. The parent is the last of four founders. */
#include <fcntl.h>

#include "node/machine/codec/once_stamp.h"
#include "node/machine/codec/project_name.h"
#include "node/machine/exec/once/once_table.h"
#include "node/machine/persist/flush.h"
#include "os/files.h"
#include "tests/unit/node/machine/list_fixture.h"
#include "tests/unit/node/machine/once_fixture.h"
#include "tests/unit/node/machine/shard_files.h"

enum { FOUNDED = 4, PARENT = 3, CHILD = 4, KEYS = 300 };

static struct fixture child;
static char goes[16];
static char stays[16];

static void find_project(char *name, size_t size, const char *prefix) {
    unsigned i = 0;
    do {
        snprintf(name, size, "%s-%u", prefix, i++);
    } while (slot_shard(project_slot(slice_of(name)), FOUNDED) != PARENT);
}

static void set(struct fixture *fixture, const char *project, const char *key, const char *value) {
    batch_begin(&fixture->batch, now_ms, FIXTURE_QUOTA);
    batch_set(&fixture->batch, project, slice_of(key), slice_of(value), 0, COMMAND_EXPIRY_NONE, 0);
    fixture_apply(fixture);
}

static void fill(const char *project) {
    static char value[2000];
    char key[16];
    memset(value, project[0], sizeof value);
    begin();
    for (unsigned i = 0; i < KEYS; i++) {
        snprintf(key, sizeof key, "key-%u", i);
        batch_set(&f.batch, project, slice_of(key), slice_make(value, 1 + i * 6), 0,
                  COMMAND_EXPIRY_NONE, 0);
    }
    fixture_apply(&f);
}

static int setup_parent(void **state) {
    char directory[] = "/tmp/test-machine-XXXXXX";
    setup(state);
    assert_non_null(mkdtemp(directory));
    fixture_begin(&child, directory);
    child.options.shard = CHILD;
    find_project(goes, sizeof goes, "goes");
    find_project(stays, sizeof stays, "stays");
    begin();
    fixture_add_levels(&f.batch);
    fixture_apply(&f);
    fill(goes);
    fill(stays);
    return 0;
}

static int teardown_both(void **state) {
    fixture_destroy(&child);
    return teardown(state);
}

/* Begins an entry with the planned split. Each earlier child has taken one slot from the parent. */
static void begin_with_list(enum command_kind kind) {
    struct slot_map map = {.n_bootstrap_shards = FOUNDED};
    struct buffer list = {0};
    for (unsigned shard = CHILD; shard <= child.options.shard; shard++) {
        bool is_earlier = shard < child.options.shard;
        uint16_t slot = (uint16_t)(is_earlier ? SLOT_COUNT - shard : project_slot(slice_of(goes)));
        assert_true(slot_map_record_split(
            &map, shard, (struct split){PARENT, slot, slot, is_earlier, is_earlier ? 1 : 0}));
    }
    slot_map_encode(&map, &list);
    const struct slice arg = buffer_slice(&list);
    begin();
    batch_add(&f.batch, &(struct command){.kind = kind}, &arg, 1);
    buffer_free(&list);
    slot_map_free(&map);
}

/* The next entry of the parent; it is in f.batch. */
static struct machine_entry split_entry(void) {
    begin_with_list(COMMAND_SPLIT);
    return (struct machine_entry){.index = machine_state(f.machine).applied_index + 1,
                                  .term = 7,
                                  .kind = MACHINE_COMMANDS,
                                  .payload = buffer_slice(&f.batch)};
}

static void make_child(void) {
    assert_int_equal(machine_flush_all(f.machine, &f.error), ERROR_NONE);
    const struct machine_entry entry = split_entry();
    assert_int_equal(machine_make_child(f.machine, child.path, &entry, &f.error), ERROR_NONE);
}

static void open_child(void) {
    assert_true(machine_has_pending_child(child.path));
    assert_int_equal(machine_install_child(child.path, &f.error), ERROR_NONE);
    assert_false(machine_has_pending_child(child.path));
    fixture_open(&child);
}

static void split(void) {
    make_child();
    fixture_apply(&f);
    open_child();
}

static void expect_elsewhere(const struct result *result, uint64_t index) {
    unsigned told_child;
    uint64_t told_index;
    assert_true(result_is_project_moved(result, &told_child, &told_index));
    assert_int_equal(told_child, CHILD);
    assert_int_equal(told_index, index);
}

TEST_WITH(databases_pages_and_garbage_follow_their_project, setup_parent, teardown_both) {
    const struct slice deleted = slice_of("deleted");
    char database[32];
    snprintf(database, sizeof database, "%c%c%s", PROJECT_OF_DATABASE, 3, goes);
    begin();
    batch_push(&f.batch, goes, "list", 100);
    batch_push(&f.batch, database, "list", 200);
    batch_push(&f.batch, database, "deleted", 100);
    batch_delete(&f.batch, database, &deleted, 1);
    fixture_apply(&f);
    uint64_t page_bytes = machine_state(f.machine).page_bytes;
    split();
    assert_int_equal(machine_state(f.machine).page_bytes, 0);
    assert_int_equal(machine_state(child.machine).page_bytes, page_bytes);
    assert_int_equal(fixture_number(&child, COMMAND_LLEN, 0, database, "list"), 200);
    fixture_recount(&f);
    fixture_recount(&child);

    f.batch.size = child.batch.size = 0;
    assert_int_equal(machine_plan_purge(f.machine, now_ms + 1, true, &f.batch, NULL), ERROR_NONE);
    assert_int_equal(f.batch.size, 0);
    assert_int_equal(machine_plan_purge(child.machine, now_ms + 1, true, &child.batch, NULL),
                     ERROR_NONE);
    fixture_apply(&child);
    assert_true(machine_state(child.machine).page_bytes < page_bytes);
}

TEST_WITH(each_has_its_own_and_refuses_the_rest, setup_parent, teardown_both) {
    const struct machine_state before = machine_state(f.machine);
    const struct slice key = slice_of("key-0");
    split();
    const struct machine_state states[] = {machine_state(f.machine), machine_state(child.machine)};
    assert_int_equal(states[0].digest + states[1].digest, before.digest);
    assert_int_equal(states[0].used_bytes + states[1].used_bytes, before.used_bytes);
    for (unsigned i = 0; i < 2; i++) {
        struct fixture *fixture = i == 0 ? &f : &child;
        assert_int_equal(states[i].keys, KEYS);
        assert_int_equal(states[i].applied_index, before.applied_index + 1);
        assert_int_equal(states[i].level, before.level);
        fixture_expect(fixture, i == 0 ? stays : goes, "key-0", i == 0 ? "s" : "g");
        set(fixture, i == 0 ? goes : stays, "key-0", "lost");
        expect_elsewhere(&fixture->results[0], before.applied_index + 1);
        struct result read = fixture_read(fixture, COMMAND_GET, 0, i == 0 ? goes : stays, &key, 1);
        expect_elsewhere(&read, before.applied_index + 1);
        result_free(&read);
        assert_int_equal(machine_state(fixture->machine).digest, states[i].digest);
    }
}

TEST_WITH(merges_of_one_leave_the_others_files_alone, setup_parent, teardown_both) {
    split();
    for (unsigned round = 0; round < 2; round++) {
        fill(stays);
        fixture_merge_all(&f);
        fixture_crash(&child);
        fixture_recount(&child);
        set(&child, goes, "key-0", "new");
        fixture_merge_all(&child);
        fixture_crash(&f);
        fixture_recount(&f);
    }
    fixture_expect(&child, goes, "key-1", "ggggggg");
    fixture_expect(&f, stays, "key-1", "sssssss");
}

static unsigned count_descriptors(void) {
    unsigned n = 0;
    for (int fd = 0; fd < 1024; fd++) {
        n += fcntl(fd, F_GETFD) != -1;
    }
    return n;
}

static enum error_code make_a_copy(void *data, const char *path, struct error *error) {
    char *copy = files_path_with_suffix(f.path, ".copy");
    (void)data;
    enum error_code code = files_copy(path, copy, error);
    code = code == ERROR_NONE ? files_rename(copy, path, error) : code;
    mem_free(copy);
    return code;
}

/* Returns how many files with rows it has opened by itself. */
static unsigned open_child_with(struct lsm_metadata *file_metadata) {
    enum { OF_DATABASE = 3 };
    unsigned before = count_descriptors();
    child.options.file_metadata = file_metadata;
    child.options.defers_filters = true;
    open_child();
    unsigned opened = count_descriptors() - before - OF_DATABASE;
    lsm_metadata_free(file_metadata);
    fixture_expect(&child, goes, "key-1", "ggggggg");
    return opened;
}

TEST_WITH(the_child_opens_no_files_whose_metadata_was_copied, setup_parent, teardown_both) {
    static char apart[2 * ROW_PACKED_MAX];
    memset(apart, 'a', sizeof apart - 1);
    set(&f, goes, "apart", apart);
    make_child();
    assert_int_equal(open_child_with(machine_copy_metadata(f.machine)), 0);
    fixture_expect(&child, goes, "apart", apart);
}

TEST_WITH(the_child_reads_files_that_were_replaced_by_copies, setup_parent, teardown_both) {
    assert_int_equal(machine_flush_all(f.machine, &f.error), ERROR_NONE);
    struct lsm_metadata *file_metadata = machine_copy_metadata(f.machine);
    assert_int_equal(files_visit(f.path, "-rows-", make_a_copy, NULL, NULL), ERROR_NONE);
    fixture_crash(&f);
    make_child();
    assert_int_equal(open_child_with(file_metadata), 0);
}

TEST_WITH(the_child_takes_the_page_checksums_of_a_legacy_file, setup_parent, teardown_both) {
    make_old_form(&f);
    fixture_open(&f);
    make_child();
    assert_true(files_exists(f.path, "-rows-0"));
    (void)open_child_with(machine_copy_metadata(f.machine));
    assert_true(files_exists(child.path, "-rows-0"));
}

TEST_WITH(after_a_crash_the_child_is_made_again, setup_parent, teardown_both) {
    make_child();
    fixture_crash(&f);
    assert_int_equal(machine_remove_pending_child(child.path, &f.error), ERROR_NONE);
    assert_false(machine_has_pending_child(child.path));
    split();
    fixture_recount(&child);
    assert_int_equal(machine_state(child.machine).keys, KEYS);
}

TEST_WITH(a_child_applies_its_split_until_it_has_flushed, setup_parent, teardown_both) {
    split();
    const struct machine_state born = machine_state(child.machine);
    assert_int_equal(born.flushed_index + 1, born.applied_index);
    for (unsigned flushes = 0; flushes < 2; flushes++) {
        fixture_crash(&child);
        const struct machine_state again = machine_state(child.machine);
        assert_int_equal(again.flushed_index, born.flushed_index + flushes);
        assert_int_equal(again.applied_index, born.applied_index);
        assert_int_equal(again.digest, born.digest);
        assert_int_equal(machine_flush(child.machine, &f.error), ERROR_NONE);
    }
    fixture_recount(&child);
}

TEST_WITH(a_second_entry_for_the_same_split_does_nothing, setup_parent, teardown_both) {
    split();
    uint64_t index = machine_state(f.machine).applied_index;
    make_child();
    assert_false(machine_has_pending_child(child.path));
    fixture_apply(&f);
    fixture_reopen(&f);
    assert_int_equal(slot_map_find_split(machine_slots(f.machine), CHILD)->index, index);
    assert_int_equal(machine_state(f.machine).keys, KEYS);
}

TEST_WITH(the_list_takes_splits_whose_plans_it_lacks, setup_parent, teardown_both) {
    struct slot_map map = {.n_bootstrap_shards = FOUNDED};
    struct buffer list = {0};
    assert_true(slot_map_record_split(&map, CHILD, (struct split){1, 0, 5000, true, 17}));
    assert_true(slot_map_record_split(&map, CHILD + 1, (struct split){2, 0, 9000, false, 23}));
    slot_map_encode(&map, &list);
    const struct slice arg = buffer_slice(&list);
    begin();
    batch_add(&f.batch, &(struct command){.kind = COMMAND_NOTE_SPLIT}, &arg, 1);
    fixture_apply(&f);
    fixture_reopen(&f);
    assert_int_equal(slot_map_steps(machine_slots(f.machine)), slot_map_steps(&map));
    assert_int_equal(slot_map_find_split(machine_slots(f.machine), CHILD + 1)->index, 23);
    buffer_free(&list);
    slot_map_free(&map);
}

TEST_WITH(a_write_that_is_sent_again_to_the_child_happens_once, setup_parent, teardown_both) {
    begin();
    add_open_by(stays, COMMAND_TOKEN_OPEN, 1, TTL_MS);
    add_incr_by(goes, &f.batch, 1, 1, 0, "n");
    fixture_apply(&f);
    split();
    batch_begin(&child.batch, now_ms, FIXTURE_QUOTA);
    add_incr_by(goes, &child.batch, 1, 1, 0, "n");
    add_incr_by(goes, &child.batch, 1, 2, 0, "n");
    fixture_apply(&child);
    assert_int_equal(child.results[0].integer, 1);
    assert_int_equal(child.results[1].integer, 2);
}

enum { SESSION_MEMORY_BYTES = 4 << 20, SESSION_RESULTS = 1000 };

static void open_long_session(const char *project, unsigned session) {
    begin();
    add_open_by(project, COMMAND_TOKEN_OPEN, session, LIMIT_ONCE_TTL_MAX_MS);
    fixture_apply(&f);
}

/* Returns whether the parent stores SESSION_RESULTS results within SESSION_MEMORY_BYTES. */
static bool fill_session(const char *project, unsigned session) {
    begin();
    for (uint64_t i = 0; i < SESSION_RESULTS; i++) {
        add_incr_by(project, &f.batch, session, 2 + 64 * i, 0, "n");
    }
    command_batch_set_budget(f.batch.data, 4 * COMMAND_BUDGET_UNIT);
    command_batch_set_once_bytes(f.batch.data, 4 * MIB);
    fixture_apply(&f);
    return f.results[SESSION_RESULTS - 1].kind == RESULT_INTEGER;
}

/* An entry purges a bounded number of rows, but at least one session. */
static void pass_time(uint64_t ms, unsigned n_entries) {
    now_ms += ms;
    for (unsigned i = 0; i < n_entries; i++) {
        tick(now_ms + 1);
        batch_begin(&child.batch, now_ms, FIXTURE_QUOTA);
        fixture_apply(&child);
    }
}

TEST_WITH(a_split_leaves_only_empty_copies_of_a_projects_sessions, setup_parent, teardown_both) {
    unsigned n = 0;
    do {
        open_long_session(goes, n);
    } while (fill_session(goes, n++));
    uint64_t before = machine_state(f.machine).session_memory_bytes;
    split();
    fixture_reopen(&f);
    pass_time(0, n);
    assert_int_equal(machine_state(child.machine).session_memory_bytes, before);
    assert_int_equal(machine_state(f.machine).session_memory_bytes, n * ONCE_SESSION_FOOTPRINT);
    fixture_recount(&f);
    fixture_recount(&child);
    pass_time(LIMIT_ONCE_TTL_MAX_MS, n);
    assert_int_equal(machine_state(f.machine).sessions, 0);
}

/* A history has three writes, each from either project, and each may acknowledge the earlier ones.
 * Its number also selects the payer, and is the number of its session. */
enum { WRITES = 3, HISTORIES = 2 << (2 * WRITES) };

static const char *payer_in(unsigned history) {
    return history >> (2 * WRITES) ? goes : stays;
}

static const char *writer_in(unsigned history, unsigned write) {
    return history >> write & 1 ? goes : stays;
}

static bool acknowledges(unsigned history, unsigned write) {
    return history >> (WRITES + write) & 1;
}

static const struct result *incr_after_split(const char *project, unsigned session,
                                             uint64_t sequence) {
    struct fixture *shard = project == goes ? &child : &f;
    batch_begin(&shard->batch, now_ms, FIXTURE_QUOTA);
    add_incr_by(project, &shard->batch, session, sequence, 0, "n");
    fixture_apply(shard);
    return &shard->results[0];
}

static void check_history(unsigned history) {
    bool is_acknowledged = false;
    for (unsigned write = WRITES; write-- > 0;) {
        const struct result *retry =
            incr_after_split(writer_in(history, write), history, write + 1);
        assert_true(is_acknowledged ? retry->code == ERROR_FORGOTTEN : retry->is_replay);
        is_acknowledged |= acknowledges(history, write);
    }
    for (unsigned i = 0; i < 2; i++) {
        const struct result *first = incr_after_split(i ? goes : stays, history, WRITES + 1 + i);
        assert_true(first->kind == RESULT_INTEGER && !first->is_replay);
    }
}

TEST_WITH(every_history_of_a_shared_session_survives_a_split, setup_parent, teardown_both) {
    for (unsigned history = 0; history < HISTORIES; history++) {
        open_long_session(payer_in(history), history);
    }
    for (unsigned write = 0; write < WRITES; write++) {
        begin();
        for (unsigned history = 0; history < HISTORIES; history++) {
            add_incr_by(writer_in(history, write), &f.batch, history, write + 1,
                        acknowledges(history, write) ? write + 1 : 0, "n");
        }
        fixture_apply(&f);
        fixture_recount(&f);
        fixture_reopen(&f);
    }
    split();
    pass_time(LIMIT_ONCE_TTL_MAX_MS / 2, HISTORIES);
    for (unsigned history = 0; history < HISTORIES; history++) {
        check_history(history);
    }
    fixture_recount(&f);
    fixture_recount(&child);
}

/* Returns whether an increment with this session ID and sequence number was executed. */
static bool executes_incr(struct fixture *shard, const char *project, struct slice id,
                          uint64_t sequence) {
    batch_begin(&shard->batch, now_ms, FIXTURE_QUOTA);
    add_incr_by(project, &shard->batch, 0, sequence, 0, "n");
    const struct slice placeholder = id_of(0);
    uint8_t *at = memmem(shard->batch.data, shard->batch.size, placeholder.data, placeholder.size);
    assert_non_null(at);
    memcpy(at, id.data, id.size);
    fixture_apply(shard);
    return shard->results[0].kind == RESULT_INTEGER && !shard->results[0].is_replay;
}

/* The sessions differ in whether their ID has a stamp, and whether two projects have used them.
 * Deleting the payer makes them expire before their stamps do. */
TEST_WITH(sessions_that_expire_at_a_split_apply_no_write_twice, setup_parent, teardown_both) {
    enum { STAMPED = 1, SHARED = 2, KINDS = 4 };
    uint8_t ids[KINDS][COMMAND_SESSION_SIZE];
    child.options.shard = CHILD + 1;
    for (unsigned kind = 0; kind < KINDS; kind++) {
        memcpy(ids[kind], id_of(kind).data, sizeof ids[kind]);
        if ((kind & STAMPED) != 0) {
            once_stamp_put(ids[kind], (struct once_stamp){now_ms + LIMIT_ONCE_TTL_MAX_MS,
                                                          LIMIT_ONCE_TTL_MAX_MS});
        } else {
            open_long_session(goes, kind);
        }
    }
    begin_with_list(COMMAND_NOTE_SPLIT);
    fixture_apply(&f);
    for (unsigned kind = 0; kind < KINDS; kind++) {
        const struct slice id = slice_make(ids[kind], sizeof ids[kind]);
        assert_true(executes_incr(&f, goes, id, 1));
        assert_true((kind & SHARED) == 0 || executes_incr(&f, stays, id, 2));
    }
    begin();
    batch_plain(&f.batch, COMMAND_PROJECT_DELETE, goes);
    fixture_apply(&f);

    now_ms += 60000;
    split();
    unsigned applied_twice = 0;
    for (unsigned kind = 0; kind < KINDS; kind++) {
        const struct slice id = slice_make(ids[kind], sizeof ids[kind]);
        applied_twice |= (unsigned)executes_incr(&child, goes, id, 1) << kind;
        assert_true((kind & SHARED) == 0 || !executes_incr(&f, stays, id, 2));
    }
    assert_int_equal(applied_twice, 0);
    fixture_recount(&f);
    fixture_recount(&child);
}

TEST_WITH(a_resharded_copy_keeps_a_released_session_closed, setup_parent, teardown_both) {
    uint8_t bytes[COMMAND_SESSION_SIZE] = {0};
    const struct slice id = slice_make(bytes, sizeof bytes);
    struct fixture copy;
    split();
    uint64_t until_ms = now_ms + LIMIT_ONCE_TTL_MAX_MS;
    once_stamp_put(bytes, (struct once_stamp){until_ms, LIMIT_ONCE_TTL_MAX_MS});
    assert_true(executes_incr(&f, stays, id, 1));
    begin();
    batch_plain(&f.batch, COMMAND_PROJECT_DELETE, stays);
    fixture_apply(&f);

    fixture_make(&copy);
    assert_int_equal(machine_copy_projects(copy.machine, f.machine, 0, 1, NULL), ERROR_NONE);
    for (uint64_t late_ms = 0; late_ms < 2; late_ms++) {
        batch_begin(&copy.batch, until_ms - 1 + late_ms, FIXTURE_QUOTA);
        fixture_apply(&copy);
        assert_int_equal(machine_state(copy.machine).sessions, 1 - late_ms);
    }
    fixture_destroy(&copy);
}

TEST_WITH(a_split_keeps_results_from_before_level_8, setup_parent, teardown_both) {
    fixture_destroy(&f);
    setup(state);
    begin();
    fixture_add_levels_to(&f.batch, MACHINE_LEVEL_7);
    add_open_by(goes, COMMAND_TOKEN_OPEN, 1, TTL_MS);
    add_incr_by(stays, &f.batch, 1, 1, 0, "n");
    fixture_apply(&f);
    begin();
    fixture_add_levels(&f.batch);
    add_incr_by(goes, &f.batch, 1, 2, 0, "n");
    fixture_apply(&f);
    assert_int_equal(machine_state(f.machine).level, MACHINE_LEVEL_MAX);
    split();
    pass_time(0, 1);
    assert_true(incr_after_split(stays, 1, 1)->is_replay);
}
