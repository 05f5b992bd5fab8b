/* Which deaths of the process count against the entry that it was applying. */
#include "node/worker/deaths.h"

#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/mem.h"
#include "node/process/crash.h"
#include "os/fs.h"
#include "tests/unit/test.h"

static const char *const folders[] = {"proc", "proc/sys", "proc/sys/kernel",
                                      "proc/sys/kernel/random"};
static const char boot_id[] = "proc/sys/kernel/random/boot_id";
static const struct death_options options = {
    .dir = ".", .root = ".", .max_memory = 512 * MIB, .memory_limit = 2048 * MIB, .environment = 1};
static char dir[32];
static struct job *job;

static void put(const char *path, const char *text) {
    assert_int_equal(fs_replace(path, slice_of(text)), 0);
}

static int setup(void **state) {
    struct buffer command = {0}, batch = {0};
    (void)state;
    snprintf(dir, sizeof dir, "/tmp/test-deaths-XXXXXX");
    assert_non_null(mkdtemp(dir));
    assert_int_equal(chdir(dir), 0);
    for (unsigned i = 0; i < 4; i++) {
        assert_int_equal(fs_ensure_directory(folders[i]), 0);
    }
    put(boot_id, "first\n");
    put("proc/vmstat", "pgfault 9\noom_kill 4\n");
    command_encode(&command, &(struct command){.kind = COMMAND_SET, .project = slice_of("shop")},
                   NULL, 0);
    command_batch_begin(&batch, 0, 0);
    command_batch_add(&batch, (struct gateway_request_id){0}, buffer_slice(&command));
    const struct job_entry entry = {7, 1, MACHINE_COMMANDS, payload_copy(buffer_slice(&batch))};
    job = job_new(JOB_APPLY, 0, NULL, NULL);
    job->apply.entries = mem_dup(&entry, sizeof entry);
    job->apply.n_entries = 1;
    job->work.index = 7;
    job->work.operation = 1;
    buffer_free(&command);
    buffer_free(&batch);
    return 0;
}

static int teardown(void **state) {
    (void)state;
    job_free(job);
    death_record_remove(".", 0);
    assert_int_equal(unlink(boot_id) + unlink("proc/vmstat"), 0);
    for (unsigned i = 4; i-- > 0;) {
        assert_int_equal(rmdir(folders[i]), 0);
    }
    return rmdir(dir);
}

static void run_job(uint64_t from_mib, uint64_t to_mib, bool survives) {
    struct death_watch *watch = death_watch_new(&options, 0);
    death_watch_begin(watch, job);
    death_watch_check_memory(watch, from_mib * MIB);
    death_watch_check_memory(watch, to_mib * MIB);
    death_watch_end(watch);
    if (survives) {
        death_watch_on_survived(watch);
    }
    death_watch_free(watch);
}

static unsigned deaths_at_restart(void) {
    struct death_record *record = death_record_open(&options, 0);
    unsigned deaths = record != NULL ? record->deaths : 0;
    mem_free(record);
    return deaths;
}

TEST_WITH(unrelated_kills_do_not_count, setup, teardown) {
    run_job(100, 400, false);
    put("proc/vmstat", "oom_kill 5\n");
    assert_int_equal(deaths_at_restart(), 0);
    run_job(100, 1000, false); /* over max_memory, but the kernel has killed nothing */
    assert_int_equal(deaths_at_restart(), 0);
    run_job(1900, 1910, false); /* something else has used the memory */
    assert_int_equal(deaths_at_restart(), 0);
    run_job(100, 1900, true);
    assert_int_equal(deaths_at_restart(), 0);
}

TEST_WITH(a_power_loss_does_not_count, setup, teardown) {
    run_job(100, 1900, false);
    put(boot_id, "second\n");
    assert_int_equal(deaths_at_restart(), 0);
    put("./bad-entry-0.note", "torn");
    assert_int_equal(deaths_at_restart(), 0);
}

/* The systemd units of earlier releases have ProcSubset=pid. */
TEST_WITH(a_kill_near_the_limit_counts_without_the_files_of_the_host, setup, teardown) {
    assert_int_equal(rename("proc", "hidden"), 0);
    run_job(100, 1000, false);
    assert_int_equal(deaths_at_restart(), 0);
    run_job(100, 1900, false);
    assert_int_equal(deaths_at_restart(), 1);
    /* A counter that has merely become visible does not indicate a new kill. */
    run_job(100, 1000, false);
    assert_int_equal(rename("hidden", "proc"), 0);
    assert_int_equal(deaths_at_restart(), 1);
}

TEST_WITH(each_kill_for_memory_counts_once_against_its_entry, setup, teardown) {
    run_job(100, 1000, false);
    put("proc/vmstat", "oom_kill 5\n");
    assert_int_equal(deaths_at_restart(), 1);
    assert_int_equal(deaths_at_restart(), 1);
    job->work.index = ++job->apply.entries[0].index;
    for (unsigned deaths = 1; deaths <= DEATHS_TO_HALT; deaths++) {
        run_job(100, 1900, false);
        struct death_record *record = death_record_open(&options, 0);
        assert_int_equal(record->entry.index, 8);
        assert_string_equal(record->project.name, "shop");
        assert_int_equal(death_record_halts(record, 1), deaths == DEATHS_TO_HALT);
        assert_false(death_record_halts(record, 2));
        mem_free(record);
    }
}

#ifndef IKV_SANITIZED /* Sanitizers keep their own signal handlers. */
static void abort_child(bool from_outside) {
    int status = 0;
    pid_t child = fork();
    assert_true(child >= 0);
    if (child == 0) {
        (void)setrlimit(RLIMIT_CORE, &(struct rlimit){0});
        (void)close(STDERR_FILENO);
        crash_install();
        death_watch_begin(death_watch_new(&options, 0), job);
        (void)raise(from_outside ? SIGSTOP : SIGABRT);
        _exit(0);
    }
    assert_int_equal(waitpid(child, &status, WUNTRACED), child);
    if (from_outside) {
        assert_int_equal(kill(child, SIGABRT), 0);
        assert_int_equal(kill(child, SIGCONT), 0);
        assert_int_equal(waitpid(child, &status, 0), child);
    }
    assert_int_equal(WTERMSIG(status), SIGABRT);
}

TEST_WITH(only_a_signal_of_the_applying_thread_counts, setup, teardown) {
    abort_child(true);
    assert_int_equal(deaths_at_restart(), 0);
    abort_child(false);
    assert_int_equal(deaths_at_restart(), 1);
}
#endif
