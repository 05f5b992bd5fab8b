/* With many shards, a node deletes all files of a removed replica instead of keeping an empty
 * database. Simulated clusters have too few shards for that, so this drives the workers directly.
 */
#include <uv.h>

#include "node/disk/removal.h"
#include "node/worker/workers_uv.h"
#include "tests/sim/scenarios/machine_process.h"

static void write_key(void) {
    begin();
    batch_set(&f.batch, "p", slice_of("a"), slice_of("1"), 0, COMMAND_EXPIRY_NONE, 0);
    fixture_apply(&f);
}

/* The replica is either complete or empty. An empty one is filled for the next attempt. */
static void check_and_fill(void *data) {
    bool *was_empty = data;
    open_machine();
    fixture_recount(&f);
    *was_empty = machine_state(f.machine).applied_index == 0;
    if (*was_empty) {
        fixture_expect(&f, "p", "a", NULL);
        write_key();
    }
    fixture_expect(&f, "p", "a", "1");
    fixture_end(&f);
}

static void note_done(struct job *job) {
    *(bool *)job->data = true;
}

static void on_closed(void *data) {
    (void)data;
}

static void remove_replica(void *data) {
    static uv_loop_t loop;
    struct workers *workers;
    struct shard_set with_files = {0};
    bool is_done = false;
    shard_set_add(&with_files, 0);
    begin_machine();
    EXPECT(uv_loop_init(&loop) == 0);
    EXPECT(workers_open(&workers, &loop, 1, 1, &f.options, 1, &with_files, &f.error) == ERROR_NONE);
    process_current()->die_after_ios = *(const uint64_t *)data;
    struct job *job = job_new(JOB_REMOVE_REPLICA, 0, note_done, &is_done);
    workers_submit(workers, job);
    while (!is_done) {
        workers_dispatch(workers, true);
        (void)uv_run(&loop, UV_RUN_ONCE);
    }
    EXPECT(job->code == ERROR_NONE);
    remove_shard_async(&loop, job->path);
    job_free(job);
    workers_close(workers, on_closed, NULL);
    (void)uv_run(&loop, UV_RUN_DEFAULT);
    EXPECT(uv_loop_close(&loop) == 0);
    fixture_end(&f);
}

SCENARIO_SEEDS(a_crash_at_each_call_of_deleting_one_of_many_replicas, 2) {
    enum death death = scenario_seed() == 1 ? DIES_OF_POWER_LOSS : DIES_OF_PROCESS_CRASH;
    bool has_finished = false;
    bool was_empty = false;
    uint64_t call = 0;
    while (!has_finished) {
        disk_wipe(standalone_disk());
        run_to_clean_exit(check_and_fill, &was_empty);
        EXPECT(++call < 1000 && has_file(standalone_disk(), "-rows-"));
        has_finished = process_run(remove_replica, &call, 0, death);
        EXPECT(!has_finished || !has_file(standalone_disk(), "/shard"));
        run_to_clean_exit(check_and_fill, &was_empty);
    }
    EXPECT(was_empty && call > 10);
}
