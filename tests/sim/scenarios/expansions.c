/* Small writes create more data than the disks have room for. Reads and deletions must continue,
 * within the memory that node/worker/job_memory.h allows. */
#include <stdio.h>
#include <string.h>

#include "node/replica/shard_internal.h"
#include "node/server/server_internal.h"
#include "protocol/slot.h"
#include "tests/sim/faults/held.h"
#include "tests/sim/platform/uv.h"
#include "tests/sim/scenario.h"
#include "tests/sim/thresholds.h"

enum { SHARDS = 3, BUDGET_MIB = 16, VALUE_BYTES = 1000000, PAGES = 3 };

/* A MULTI of these commands adds a megabyte for each key. */
static const struct expansion {
    const char *before_key;
    const char *after_key;
} expansions[] = {{"SETRANGE", "999999 x"}, {"COPY source", ""}, {"COPY list", ""}};

static struct conn *open_project(unsigned node, const char *name, unsigned shard) {
    char project[32];
    unsigned number = 0;
    do {
        snprintf(project, sizeof project, "%s%u", name, number++);
    } while (slot_shard(slot_of(slice_of(project)), SHARDS) != shard);
    struct conn *conn = conn_open(node);
    EXPECT_OF("OK", conn, "AUTH %s open", project);
    return conn;
}

static void store_value(struct conn *conn, const char *command) {
    static uint8_t value[VALUE_BYTES];
    conn_send_value(conn, slice_make(memset(value, 'v', sizeof value), sizeof value), command);
    const char *reply = conn_next_reply(conn);
    EXPECT(strcmp(reply, "OK") == 0 || (reply[0] >= '1' && reply[0] <= '9'));
}

static void commit_journals(void *data) {
    for (unsigned id = 1; id <= cluster_options()->n_nodes; id++) {
        disk_commit_dir(host_get(id)->disk, "/data");
    }
    kernel_at(kernel_now() + 50 * SIM_MS, NULL, commit_journals, data);
}

static void start(unsigned n_nodes) {
    bootstrap_cluster((struct cluster_options){.n_nodes = n_nodes,
                                               .n_shards = SHARDS,
                                               .shard_cache = MIB,
                                               .rebalance = true,
                                               .has_small_budget = true});
    settle_levels();
    commit_journals(NULL);
    EXPECT(config_budget_bytes(&cluster_node(1)->config) == BUDGET_MIB * MIB);
    for (unsigned shard = 0; shard < SHARDS; shard++) {
        EXPECT_OF("OK", open_project(1, "neighbor", shard), "SET greeting hello");
    }
    struct conn *reader = open_project(1, "reader", 0);
    for (unsigned i = 0; i < PAGES; i++) {
        store_value(reader, "RPUSH pages");
    }
}

static void leave_free(unsigned id, uint64_t bytes) {
    host_get(id)->disk->capacity = host_get(id)->disk->used + bytes;
}

/* Idle shards flush first. min_free_disk is 4 MiB, so the nodes still accept writes. */
static void shrink_disks(uint64_t free_bytes) {
    run_for_ms(20000);
    for (unsigned id = 1; id <= cluster_options()->n_nodes; id++) {
        leave_free(id, free_bytes);
    }
    run_for_ms(1000);
}

static void send_expansion(struct conn *conn, const struct expansion *kind, unsigned n_keys) {
    conn_send(conn, "MULTI");
    for (unsigned i = 0; i < n_keys; i++) {
        conn_send(conn, "%s key%u%s%s", kind->before_key, i, *kind->after_key != '\0' ? " " : "",
                  kind->after_key);
    }
    conn_send(conn, "EXEC");
}

/* Returns false if it was refused for lack of space. */
static bool await_expansion(struct conn *conn, unsigned n_keys) {
    for (unsigned i = 0; i <= n_keys; i++) {
        (void)conn_next_reply(conn);
    }
    const char *reply = conn_next_reply(conn);
    if (reply[0] != '[' && !text_starts_with(reply, "NOSPACE")) {
        sim_fail("EXPECTED a result or NOSPACE, but got %s", reply);
    }
    return reply[0] == '[';
}

static uint64_t stranded_bytes(unsigned id) {
    uint64_t bytes = 0;
    for (unsigned shard = 0; shard < SHARDS; shard++) {
        bytes += shards_get(cluster_node(id)->server->shards, shard)->state.stranded_bytes;
    }
    return bytes;
}

static void expect_bounded_memory(void) {
    for (unsigned id = 1; id <= cluster_options()->n_nodes; id++) {
        EXPECT(stranded_bytes(id) <= BUDGET_MIB * MIB * 3 / 2);
    }
}

/* The read of all pages needs the memory permit. */
static void expect_service(void) {
    run_for_ms(3000);
    expect_bounded_memory();
    for (unsigned id = 1; id <= cluster_options()->n_nodes; id++) {
        for (unsigned shard = 0; shard < SHARDS; shard++) {
            struct conn *neighbor = open_project(id, "neighbor", shard);
            EXPECT_OF("0", neighbor, "DEL missing");
            EXPECT_OF("hello", neighbor, "GET greeting");
        }
        struct conn *reader = open_project(id, "reader", 0);
        conn_send(reader, "LRANGE pages 0 -1");
        EXPECT(text_starts_with(conn_next_reply(reader), "[v"));
    }
}

static void restart_all(bool is_graceful) {
    for (unsigned id = 1; id <= cluster_options()->n_nodes; id++) {
        if (is_graceful) {
            node_stop(cluster_node(id));
            UNTIL(cluster_node(id)->state == NODE_DOWN);
        } else {
            node_kill(cluster_node(id), true);
        }
    }
    for (unsigned id = 1; id <= cluster_options()->n_nodes; id++) {
        node_start(cluster_node(id));
    }
    run_for_ms(3000);
}

static void expect_writes_to_resume(void) {
    for (unsigned shard = 0; shard < SHARDS; shard++) {
        struct conn *conn = open_project(1, "neighbor", shard);
        UNTIL((run_for_ms(200), conn_send(conn, "SET after 1"),
               strcmp(conn_next_reply(conn), "OK") == 0));
    }
    settle_cluster();
}

/* The data exceeds the free space, or fits but would leave too little for a follower's log. */
SCENARIO_SEEDS(reads_and_deletions_survive_a_write_beyond_the_free_disk, 12) {
    unsigned seed = scenario_seed(), n_keys = seed / 6 % 2 == 0 ? 13 : 8;
    start(seed % 2 == 0 ? 3 : 1);
    struct conn *writer = open_project(1, "writer", 1);
    store_value(writer, "SET source");
    store_value(writer, "RPUSH list");
    shrink_disks(9 * MIB);
    send_expansion(writer, &expansions[seed % 3], n_keys);
    conn_send(writer, "SELECT 1");
    send_expansion(writer, &expansions[0], n_keys);
    EXPECT(await_expansion(writer, n_keys));
    EXPECT_NEXT("OK", writer);
    (void)await_expansion(writer, n_keys); /* It succeeds if it shares the first one's entry. */
    EXPECT_OF("OK", writer, "SELECT 2");
    run_for_ms(100);
    send_expansion(writer, &expansions[0], n_keys);
    EXPECT(!await_expansion(writer, n_keys));
    expect_service();
    restart_all(kernel_random(2) == 0);
    expect_service();

    writer = open_project(1, "writer", 1);
    EXPECT_OF("1", writer, "EXISTS key%u", n_keys - 1);
    if (kernel_random(2) == 0) {
        EXPECT_OF("OK", writer, "FLUSHALL");
    } else {
        for (unsigned i = 0; i < n_keys; i++) {
            EXPECT_OF("1", writer, "DEL key%u", i);
        }
        EXPECT_OF("OK", writer, "SELECT 1");
        EXPECT_OF("OK", writer, "FLUSHDB");
    }
    expect_writes_to_resume();
}

static void clear_writers(unsigned n_passes) {
    bool is_cleared[SHARDS] = {false};
    unsigned n_cleared = 0;
    for (unsigned i = 0; i < n_passes * SHARDS; i++) {
        unsigned shard = i % SHARDS;
        expect_bounded_memory();
        if (!is_cleared[shard]) {
            struct conn *conn = open_project(1, "writer", shard);
            conn_send(conn, "FLUSHALL");
            is_cleared[shard] = strcmp(conn_next_reply(conn), "OK") == 0;
            n_cleared += is_cleared[shard];
        }
    }
    EXPECT(n_cleared == SHARDS);
}

/* Each leader admits its own write before it learns of the others, and has memory for only one.
 * After a restart, the nodes may all replay the same one, so each clear unblocks another shard. */
SCENARIO_SEEDS(writes_beyond_the_free_disk_in_all_shards_at_once_can_be_cleared, 6) {
    enum { KEYS = 13 };
    struct conn *writers[SHARDS];
    start(scenario_seed() % 3 == 0 ? 1 : 3);
    shrink_disks(9 * MIB);
    for (unsigned round = 0; round < 2; round++) {
        unsigned n_applied = 0;
        for (unsigned shard = 0; shard < SHARDS; shard++) {
            writers[shard] = open_project(leader_of(shard)->id, "writer", shard);
        }
        for (unsigned shard = 0; shard < SHARDS; shard++) {
            send_expansion(writers[shard], &expansions[0], KEYS);
        }
        for (unsigned shard = 0; shard < SHARDS; shard++) {
            n_applied += await_expansion(writers[shard], KEYS);
        }
        EXPECT(n_applied > 0);
        expect_service();
        if (round == 1) {
            restart_all(false);
        }
        clear_writers(round == 0 ? 1 : SHARDS);
        expect_writes_to_resume();
        run_for_ms(30000);
    }
}

/* The others have space, so the log keeps bringing such writes. */
SCENARIO(a_follower_with_a_small_disk_bounds_its_memory_and_catches_up_later) {
    enum { KEYS = 13 };
    start(3);
    struct node *small = other_node(leader_of(1)->id, 0);
    struct conn *writer = open_project(leader_of(1)->id, "writer", 1);
    leave_free(small->id, 9 * MIB);
    for (unsigned database = 0; database < 3; database++) {
        EXPECT_OF("OK", writer, "SELECT %u", database);
        send_expansion(writer, &expansions[0], KEYS);
        EXPECT(await_expansion(writer, KEYS));
    }
    expect_service();
    EXPECT(stranded_bytes(small->id) > 0 && stranded_bytes(small->id) < BUDGET_MIB * MIB);
    leave_free(small->id, GIB);
    settle_cluster();
}

/* Neither the free space nor the growth of the live data predicts that this flush fails. */
SCENARIO_SEEDS(reads_and_clears_survive_an_overwrite_beyond_the_free_disk, 4) {
    enum { KEYS = 13 };
    if (scenario_seed() > 2) {
        thresholds_minimize(); /* The flush completes several files before it fails. */
    }
    start(scenario_seed() % 2 == 1 ? 1 : 3);
    struct conn *writer = open_project(1, "writer", 1);
    send_expansion(writer, &expansions[0], KEYS);
    EXPECT(await_expansion(writer, KEYS));
    shrink_disks(9 * MIB);
    send_expansion(writer, &(struct expansion){"SETRANGE", "0 y"}, KEYS);
    EXPECT(await_expansion(writer, KEYS));
    expect_service();
    EXPECT(stranded_bytes(1) > 0);
    EXPECT_OF("OK", writer, "FLUSHALL");
    expect_writes_to_resume();
}

static void send_expirations(struct conn *conn, unsigned first, unsigned n_keys) {
    conn_send(conn, "MULTI");
    for (unsigned i = first; i < first + n_keys; i++) {
        conn_send(conn, "EXPIRE old%u 3600", i);
    }
    conn_send(conn, "EXEC");
}

/* EXPIRE adds no data, but copies each small value into the memtable. */
SCENARIO_SEEDS(clears_survive_writes_that_rewrite_rows_after_an_expansion, 4) {
    enum { KEYS = 3400, STEP = 50 };
    static uint8_t value[4000];
    start(scenario_seed() % 2 == 0 ? 1 : 3);
    struct conn *writers[] = {open_project(1, "writer", 1),
                              open_project(cluster_options()->n_nodes, "writer", 0)};
    for (unsigned i = 0; i < 2 * KEYS; i++) {
        char command[32];
        snprintf(command, sizeof command, "SET old%u", i / 2);
        conn_send_value(writers[i % 2], slice_make(value, sizeof value), command);
        EXPECT_NEXT("OK", writers[i % 2]);
    }
    shrink_disks(9 * MIB);
    send_expansion(writers[0], &expansions[0], 15);
    EXPECT(await_expansion(writers[0], 15));
    run_for_ms(3000);
    for (unsigned i = 0; i < 2; i++) {
        send_expirations(writers[i], 0, KEYS);
        EXPECT(!await_expansion(writers[i], KEYS));
        EXPECT_OF("-1", writers[i], "TTL old0");
    }
    unsigned n_expiring = 0;
    do {
        send_expirations(writers[0], n_expiring, STEP);
        n_expiring += STEP;
    } while (await_expansion(writers[0], STEP) && n_expiring < KEYS);
    EXPECT(n_expiring > STEP && n_expiring < KEYS);
    expect_bounded_memory();
    EXPECT_OF("hello", open_project(1, "neighbor", 1), "GET greeting");
    EXPECT_OF("1", writers[1], "DEL old0");
    EXPECT_OF("OK", writers[0], "FLUSHALL");
    expect_writes_to_resume();
}

/* None of these writes is large, and several are logged before the first is applied. */
SCENARIO_SEEDS(reads_and_clears_survive_many_projects_that_fill_the_disk_together, 4) {
    enum { PROJECTS = 12 };
    struct conn *writers[PROJECTS];
    start(scenario_seed() % 2 == 0 ? 1 : 3);
    shrink_disks(6 * MIB);
    for (unsigned i = 0; i < PROJECTS; i++) {
        char name[16];
        snprintf(name, sizeof name, "writer%u-", i);
        writers[i] = open_project(1 + i % cluster_options()->n_nodes, name, i % 2);
        EXPECT_OF("OK", writers[i], "SET small 1");
    }
    for (unsigned i = 0; i < PROJECTS; i++) {
        send_expansion(writers[i], &expansions[0], 1);
    }
    for (unsigned i = 0; i < PROJECTS; i++) {
        (void)await_expansion(writers[i], 1);
    }
    expect_service();
    EXPECT(stranded_bytes(1) > 0);
    for (unsigned i = 0; i < PROJECTS; i++) {
        EXPECT_OF("OK", writers[i], "FLUSHALL");
    }
    expect_writes_to_resume();
}

static void press_memory(bool is_short) {
    for (unsigned id = 1; id <= cluster_options()->n_nodes; id++) {
        struct node *node = cluster_node(id);
        uv_faults_of(node->host)->extra_resident_bytes =
            is_short ? node->config.max_memory / 16 * 13 - node->process->bytes : 0;
    }
    run_for_ms(1000);
}

SCENARIO(a_clear_is_accepted_while_unflushed_rows_cause_memory_pressure) {
    start(3);
    shrink_disks(9 * MIB);
    struct conn *writer = open_project(other_node(leader_of(1)->id, 0)->id, "writer", 1);
    send_expansion(writer, &expansions[0], 13);
    EXPECT(await_expansion(writer, 13));
    run_for_ms(1000);
    press_memory(true);
    conn_send(writer, "DEL key0");
    EXPECT(text_starts_with(conn_next_reply(writer), "BUSY"));
    EXPECT_OF("OK", writer, "FLUSHALL");
    press_memory(false);
    expect_writes_to_resume();
}

static unsigned compacting_shard;

static bool is_compaction(const struct job *job) {
    return job->kind == JOB_COMPACT && job->shard == compacting_shard;
}

static bool is_compaction_or_flush(const struct job *job) {
    return is_compaction(job) || job->kind == JOB_WRITE_FLUSH;
}

/* Small rows need less space in a file than in memory, so the flush fits although the free space
 * is below the size of the memtable. It fails once, beside a compaction of its own shard or of
 * another one. The space of the deleted value is released only after that flush. */
SCENARIO_SEEDS(a_flush_that_fails_beside_a_compaction_is_retried_soon, 2) {
    enum { KEYS = 12000 };
    bootstrap_cluster((struct cluster_options){.n_shards = SHARDS, .shard_cache = 64 * MIB});
    settle_levels();
    commit_journals(NULL);
    struct node *node = cluster_node(1);
    struct disk *disk = node->host->disk;
    const struct shard *shard = shards_get(node->server->shards, 1);
    struct conn *writer = open_project(1, "writer", 1);
    store_value(writer, "SET large");
    run_for_ms(20000);
    compacting_shard = scenario_seed();
    hold_selected_jobs(node, is_compaction_or_flush);
    for (unsigned i = 0; i < KEYS; i += 4) {
        conn_send(writer, "MSET %u v %u v %u v %u v", i, i + 1, i + 2, i + 3);
    }
    for (unsigned i = 0; i < KEYS; i += 4) {
        EXPECT_NEXT("OK", writer);
    }
    EXPECT_OF("1", writer, "DEL large");
    leave_free(1, MIB);
    run_for_ms(3000);
    leave_free(1, MIB); /* The node has deleted its reserve. */
    UNTIL(shard_is_compacting(shards_get(node->server->shards, compacting_shard)));
    EXPECT(shard_is_flushing(shard) && shard->state.memtable_bytes > MIB);

    uint64_t index = shard->state.applied_index;
    disk->writes_until_full = 1;
    hold_selected_jobs(node, is_compaction);
    UNTIL(shard_cannot_write_files(shard));
    hold_selected_jobs(node, NULL);
    run_for_ms(3000);
    EXPECT(shard->durable.applied_index >= index);
}
