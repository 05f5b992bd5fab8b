/* A received database takes the place of a shard's, a shard's form changes, and the process dies
 * meanwhile. */
#include "tests/unit/node/machine/machine_fixture.h"

#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/wait.h>

#include "base/assert.h"
#include "node/machine/persist/flush.h"
#include "tests/unit/node/machine/shard_files.h"
#include "tests/unit/test.h"

enum { WHOLE = 10, FOLDED = 20, OLD = 30, NEW = 60, KEYS = 200 };

static struct fixture f;
static char staged[2 * FIXTURE_PATH_SIZE];

static void setup(void) {
    fixture_make(&f);
    snprintf(staged, sizeof staged, "%s/staged", f.directory);
}

static void teardown(void) {
    fixture_destroy(&f);
}

/* --- a process that dies ---------------------------------------------------------------------- */

/* With a sanitizer each death takes a second: there a part of them has to do. */
#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
enum { STEP = 11 };
#else
enum { STEP = 1 };
#endif

/* Changes that are still made; the next one ends the process. Negative: all are. */
static long changes_left = -1;
static bool counts_writes; /* besides changes of names */
static bool is_synced = true;

static void count_change(void) {
    if (changes_left >= 0 && changes_left-- == 0) {
        _exit(1);
    }
}

/* No change of a received file's place relies on one that the disk may not have. */
static void before_name(void) {
    count_change();
    if (changes_left >= 0 && !counts_writes) {
        ASSERT(is_synced);
        is_synced = false;
    }
}

static void before_write(void) {
    if (counts_writes) {
        count_change();
    }
}

int unlink(const char *path) {
    /* Files with rows that nobody wants go in any order. */
    if (strstr(path, "-rows-") != NULL || strstr(path, "-values-") != NULL) {
        count_change();
    } else {
        before_name();
    }
    return (int)syscall(SYS_unlink, path);
}

int rename(const char *from, const char *to) {
    before_name();
    return (int)syscall(SYS_rename, from, to);
}

int link(const char *from, const char *to) {
    before_name();
    return (int)syscall(SYS_link, from, to);
}

int fsync(int fd) {
    is_synced = true;
    return (int)syscall(SYS_fsync, fd);
}

int ftruncate64(int fd, off64_t size) {
    before_write();
    return (int)syscall(SYS_ftruncate, fd, size);
}

ssize_t pwrite64(int fd, const void *bytes, size_t size, off64_t at) {
    before_write();
    return syscall(SYS_pwrite64, fd, bytes, size, at);
}

/* --- a process that reads --------------------------------------------------------------------- */

struct onlooker {
    pid_t process;
    int socket;
};

/* Begins to read the database when it is told to, and is not done before it has to end. */
_Noreturn static void look_on(int socket) {
    sqlite3 *handle = NULL;
    char byte;
    if (read(socket, &byte, 1) != 1 || sqlite3_open(f.path, &handle) != SQLITE_OK ||
        sqlite3_exec(handle, "BEGIN; SELECT count(*) FROM projects", NULL, NULL, NULL) !=
            SQLITE_OK ||
        write(socket, "", 1) != 1) {
        _exit(1);
    }
    _exit(read(socket, &byte, 1) == 0 ? 0 : 1);
}

/* While this process has no database open: SQLite's locks do not outlive a fork. */
static struct onlooker start_onlooker(void) {
    int ends[2];
    assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM, 0, ends), 0);
    pid_t process = fork();
    assert_true(process >= 0);
    if (process == 0) {
        close(ends[0]);
        look_on(ends[1]);
    }
    close(ends[1]);
    return (struct onlooker){process, ends[0]};
}

static void let_read(const struct onlooker *onlooker) {
    char byte;
    assert_int_equal(write(onlooker->socket, "", 1), 1);
    assert_int_equal(read(onlooker->socket, &byte, 1), 1);
}

static void end_onlooker(const struct onlooker *onlooker) {
    int status;
    close(onlooker->socket);
    assert_int_equal(waitpid(onlooker->process, &status, 0), onlooker->process);
    assert_int_equal(status, 0);
}

/* --- states ----------------------------------------------------------------------------------- */

/* Each entry writes another part of the keys over, later ones only the first of them. */
static void apply_up_to(uint64_t last) {
    while (machine_state(f.machine).applied_index < last) {
        uint64_t index = machine_state(f.machine).applied_index + 1;
        char value[600];
        memset(value, 'a' + (int)(index % 26), sizeof value);
        batch_begin(&f.batch, 1, FIXTURE_QUOTA);
        uint64_t end = index <= FOLDED ? KEYS : KEYS / 4;
        for (uint64_t i = index % 3; i < end; i += 1 + index % 5) {
            char key[16];
            snprintf(key, sizeof key, "key-%03u", (unsigned)i);
            batch_set(&f.batch, "p", slice_of(key), slice_make(value, 100 + 7 * index), 0,
                      COMMAND_EXPIRY_NONE, 0);
        }
        fixture_apply(&f);
    }
}

static void close_machine(void) {
    machine_close(f.machine);
    f.machine = NULL;
}

/* Opens the database, which must be whole, and answers its index. */
static uint64_t open_and_check(void) {
    fixture_open(&f);
    if (machine_check(f.machine, &f.error) != ERROR_NONE) {
        fail_msg("%s", f.error.message);
    }
    return machine_state(f.machine).applied_index;
}

static bool checkpoint(void) {
    int frames;
    int moved;
    int rc = sqlite3_wal_checkpoint_v2(f.machine->tables.database.handle, NULL,
                                       SQLITE_CHECKPOINT_PASSIVE, &frames, &moved);
    assert_int_equal(rc, SQLITE_OK);
    return moved == frames;
}

/* A received database as of NEW, and one as of OLD whose file is damaged without its WAL: the
 * onlooker kept a checkpoint from getting further than half-way. */
static struct onlooker create_old_and_staged(void) {
    apply_up_to(NEW);
    assert_int_equal(machine_export(f.machine, staged, &f.error), ERROR_NONE);
    close_machine();
    fixture_unlink(&f, "shard");
    struct onlooker onlooker = start_onlooker();
    fixture_open(&f);
    apply_up_to(WHOLE);
    assert_true(checkpoint());
    apply_up_to(FOLDED);
    let_read(&onlooker);
    apply_up_to(OLD);
    assert_false(checkpoint());
    close_machine();
    return onlooker;
}

/* A process replaces the database and dies after so many changes of names; false when it needs no
 * more. */
static bool die_while_replacing(long changes) {
    struct onlooker onlooker = create_old_and_staged();
    pid_t child = fork();
    assert_true(child >= 0);
    if (child == 0) {
        changes_left = changes;
        _exit(machine_replace(&f.options, staged, &f.error) == ERROR_NONE ? 0 : 2);
    }
    int status;
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_true(WIFEXITED(status) && WEXITSTATUS(status) < 2);
    end_onlooker(&onlooker);
    return WEXITSTATUS(status) == 1;
}

/* Rows of the old database go before it does. */
static bool is_refused(void) {
    struct machine *machine = NULL;
    enum error_code code = machine_open(&machine, &f.options, &f.error);
    machine_close(machine);
    return code == ERROR_CORRUPT;
}

/* An earlier release does not look for a received database. It finds the old one or none, which its
 * log tells it, and goes on up to `last`; or it does not start. False when no received one is left.
 */
static bool run_earlier_release(uint64_t last) {
    char received[2 * FIXTURE_PATH_SIZE];
    char hidden[2 * FIXTURE_PATH_SIZE];
    snprintf(received, sizeof received, "%s.received", f.path);
    snprintf(hidden, sizeof hidden, "%s/hidden", f.directory);
    if (rename(received, hidden) != 0) {
        return false;
    }
    if (last > 0 || !is_refused()) {
        uint64_t index = open_and_check();
        assert_true(index == OLD || index == 0);
        apply_up_to(last);
        close_machine();
    }
    assert_int_equal(rename(hidden, received), 0);
    return true;
}

/* --- tests ------------------------------------------------------------------------------------ */

static void check_death_after(long changes, bool earlier_release, bool *died) {
    setup();
    *died = die_while_replacing(changes);
    if (earlier_release) {
        (void)run_earlier_release(0);
    }
    assert_int_equal(open_and_check(), changes == 0 ? OLD : NEW);
    apply_up_to(NEW + 5);
    close_machine();
    assert_int_equal(open_and_check(), NEW + 5);
    teardown();
}

TEST(the_next_start_finishes_it) {
    bool died = true;
    long changes = 0;
    for (; died; changes += STEP) {
        check_death_after(changes, false, &died);
        check_death_after(changes, true, &died);
    }
    assert_true(changes > 4);
}

TEST(the_old_one_went_on) {
    setup();
    assert_true(die_while_replacing(1));
    assert_true(run_earlier_release(NEW + 1));
    assert_int_equal(open_and_check(), NEW + 1);
    close_machine();
    assert_false(run_earlier_release(0));
    teardown();
}

TEST(nothing_to_replace_it_with) {
    setup();
    apply_up_to(OLD);
    close_machine();
    assert_int_not_equal(machine_replace(&f.options, staged, &f.error), ERROR_NONE);
    assert_int_equal(open_and_check(), OLD);
    teardown();
}

/* --- forms ------------------------------------------------------------------------------------ */

/* A process that dies after so many changes of files; false when it needs no more. */
static bool die_during(void (*change)(void), long changes) {
    pid_t child = fork();
    int status;
    assert_true(child >= 0);
    if (child == 0) {
        counts_writes = true;
        changes_left = changes;
        change();
        _exit(0);
    }
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_true(WIFEXITED(status) && WEXITSTATUS(status) < 2);
    return WEXITSTATUS(status) == 1;
}

static bool is_whole_file(void) {
    struct machine_state state;
    struct machine *machine = NULL;
    if (machine_open_to_read(&machine, &f.options, &f.error) != ERROR_NONE) {
        return false;
    }
    bool is_old_form = machine_is_legacy(machine);
    machine_abandon(machine);
    return is_old_form && machine_verify(&f.options, &state, &f.error) == ERROR_NONE &&
           state.applied_index == OLD;
}

static void convert(void) {
    if (machine_open(&f.machine, &f.options, &f.error) != ERROR_NONE) {
        _exit(2);
    }
}

/* What an earlier release left stays whole until all of it has the new form. */
TEST(a_conversion_may_end_anywhere) {
    long changes = 0;
    setup();
    apply_up_to(OLD);
    make_old_form(&f);
    while (die_during(convert, changes) && is_whole_file()) {
        changes += STEP;
    }
    print_message("%ld changes of files\n", changes);
    assert_true(changes > 20);
    assert_int_equal(open_and_check(), OLD);
    apply_up_to(OLD + 5);
    fixture_merge_all(&f);
    close_machine();
    assert_int_equal(open_and_check(), OLD + 5);
    teardown();
}

static void make_file(void) {
    long changes = changes_left;
    changes_left = -1;
    convert();
    changes_left = changes;
    if (machine_close_to_file(f.machine, &f.error) != ERROR_NONE) {
        _exit(2);
    }
}

/* For an earlier release: the shard is there, or the file. */
TEST(the_way_back_may_end_anywhere) {
    long changes = 0;
    setup();
    apply_up_to(OLD);
    close_machine();
    for (; die_during(make_file, changes) && !is_whole_file(); changes += STEP) {
        assert_int_equal(open_and_check(), OLD);
        close_machine();
    }
    print_message("%ld changes of files\n", changes);
    assert_true(changes > 10);
    assert_true(is_whole_file());
    assert_int_equal(open_and_check(), OLD);
    teardown();
}

/* Its changes would be lost with the WAL. */
TEST(a_file_in_use_is_not_converted) {
    setup();
    apply_up_to(OLD);
    make_old_form(&f);
    struct onlooker onlooker = start_onlooker();
    let_read(&onlooker);
    assert_int_equal(machine_open(&f.machine, &f.options, &f.error), ERROR_LOCKED);
    assert_non_null(strstr(f.error.message, "in use by another process"));
    end_onlooker(&onlooker);
    assert_int_equal(open_and_check(), OLD);
    teardown();
}
