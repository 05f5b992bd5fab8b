#include "tests/sim/faults/pressure.h"

#include <string.h>

#include "node/router/forward.h"
#include "raft/snapshot/snapshot_message.h"
#include "tests/sim/faults/held.h"
#include "tests/sim/faults/nemesis.h"
#include "tests/sim/platform/disk.h"
#include "tests/sim/platform/network.h"
#include "tests/sim/platform/posix.h"
#include "tests/sim/platform/uv.h"

enum { MEAN_GAP_MS = 1200, SHORTAGE_MS_MIN = 1000, SHORTAGE_MS_MAX = 2500 };

static uint64_t until_ns;

bool pressure_is_on(void) {
    return kernel_now() < until_ns;
}

static void set_memory(struct node *node, bool is_short) {
    /* A node refuses writes from 12/16 of its limit, and reads from 14/16. */
    uv_faults_of(node->host)->extra_resident_bytes =
        is_short ? node->config.max_memory / 16 * (12 + kernel_random(4)) : 0;
}

/* The free space falls below min_free_disk, but writes to the disks still succeed. */
static void set_low_disks(struct node *node, bool is_short) {
    (void)node;
    for (unsigned id = 1; id <= cluster_options()->n_nodes; id++) {
        struct disk *disk = host_get(id)->disk;
        disk->capacity = is_short ? disk->used + 3 * MIB : 8 * GIB;
    }
}

/* Each disk fills without warning at a large allocation, such as a log segment. Another program
 * then takes all the space that the node frees. */
static void set_filling_disks(struct node *node, bool is_short) {
    (void)node;
    for (unsigned id = 1; id <= cluster_options()->n_nodes; id++) {
        struct disk *disk = host_get(id)->disk;
        disk->faults.fills_at_bytes = is_short ? 128 * KIB + kernel_random(2) : 0;
        disk->capacity = is_short ? disk->capacity : 8 * GIB;
    }
}

static void set_full_disk(struct node *node, bool is_short) {
    node->host->disk->capacity = is_short ? 0 : 8 * GIB;
}

/* The small window keeps the backlog in the node's own queues. */
static void congest(struct net_path *path, bool is_congested) {
    path->bytes_per_s = is_congested ? 50 * KIB << kernel_random(3) : 0;
    path->window_bytes = is_congested ? 4 * KIB : 0;
}

static void set_congestion(struct node *node, bool is_short) {
    for (unsigned to = 1; to <= cluster_options()->n_nodes; to++) {
        congest(net_path(node->id, to), is_short && kernel_random(2) == 0);
    }
}

/* The others keep their pace, so the node falls behind and its replies pile up. */
static void set_starvation(struct node *node, bool is_short) {
    for (unsigned from = 1; from <= cluster_options()->n_nodes; from++) {
        congest(net_path(from, node->id), is_short);
    }
}

static void set_slow_pool(struct node *node, bool is_short) {
    uv_faults_of(node->host)->work_delay_ns = is_short ? 2 * SIM_S : 0;
}

enum shortage {
    MEMORY,
    LOW_DISKS,
    FILLING_DISKS,
    FULL_DISK,
    CONGESTION,
    SLOW_JOBS,
    SLOW_POOL,
    STARVED,
    SHORTAGES
};

static const struct {
    const char *name;
    void (*set)(struct node *node, bool is_short);
} shortages[SHORTAGES] = {[MEMORY] = {"memory shortages", set_memory},
                          [LOW_DISKS] = {"nearly full disks on all nodes", set_low_disks},
                          [FILLING_DISKS] = {"disks that fill at an allocation", set_filling_disks},
                          [FULL_DISK] = {"disks that stay full", set_full_disk},
                          [CONGESTION] = {"congested links", set_congestion},
                          [SLOW_JOBS] = {"slow jobs", feign_long_job},
                          [SLOW_POOL] = {"slow thread pools", set_slow_pool},
                          [STARVED] = {"nodes behind congested links", set_starvation}};

static struct episode {
    enum shortage shortage;
    struct node *node; /* NULL unless the shortage is in effect */
} episodes[SIM_HOSTS][SHORTAGES];

static bool is_in_effect(unsigned node, enum shortage shortage) {
    return episodes[node][shortage].node != NULL;
}

static void end_episode(void *data) {
    struct episode *episode = data;
    sim_log("n%u pressure ends: %s", episode->node->id, shortages[episode->shortage].name);
    shortages[episode->shortage].set(episode->node, false);
    episode->node = NULL;
}

static void begin_episode(struct node *node, enum shortage shortage) {
    struct episode *episode = &episodes[node->id][shortage];
    if (is_in_effect(node->id, shortage)) {
        return;
    }
    *episode = (struct episode){.shortage = shortage, .node = node};
    sim_log("n%u pressure: %s", node->id, shortages[shortage].name);
    cover(shortages[shortage].name);
    shortages[shortage].set(node, true);
    uint64_t end_ns = kernel_now() +
                      (SHORTAGE_MS_MIN + kernel_random(SHORTAGE_MS_MAX - SHORTAGE_MS_MIN)) * SIM_MS;
    kernel_at(end_ns < until_ns ? end_ns : until_ns, NULL, end_episode, episode);
}

/* Draws without replacement, so that a short run has every kind of shortage. */
static enum shortage draw_shortage(void) {
    static unsigned remaining;
    remaining = remaining != 0 ? remaining : (1U << SHORTAGES) - 1;
    unsigned drawn;
    do {
        drawn = (unsigned)kernel_random(SHORTAGES);
    } while ((remaining >> drawn & 1) == 0);
    remaining &= ~(1U << drawn);
    return (enum shortage)drawn;
}

static void step(void *data) {
    if (pressure_is_on()) {
        begin_episode(nemesis_some_leader(), draw_shortage());
        kernel_at(kernel_now() + kernel_delay(MEAN_GAP_MS * SIM_MS), NULL, step, data);
    }
}

/* A segment can be recycled while a read of it is under way. */
static void delay_log_read(const char *path) {
    if (pressure_is_on() && strstr(path, ".seg") != NULL && !uv_is_loop_thread() &&
        kernel_random(12) == 0) {
        cover("slow reads of the log");
        thread_sleep(kernel_random(8 * SIM_S));
    }
}

void pressure_start(uint64_t duration_ns) {
    until_ns = kernel_now() + duration_ns;
    posix_before_read = delay_log_read;
    kernel_at(kernel_now() + MEAN_GAP_MS * SIM_MS, NULL, step, NULL);
}

struct transfer {
    unsigned from;
    unsigned to;
    unsigned shard;
};

/* After a reset the sender offers another snapshot. A deposed sender withdraws its offer. */
static void interrupt_transfer(void *data) {
    struct transfer *transfer = data;
    if (kernel_random(3) == 0) {
        (void)net_reset_some(transfer->from, transfer->to);
    } else {
        for (unsigned id = 1; id <= cluster_options()->n_nodes; id++) {
            if (id != transfer->from && id != transfer->to &&
                cluster_transfer(transfer->shard, id)) {
                break;
            }
        }
    }
    sim_free(transfer);
}

void pressure_on_message(unsigned from, unsigned to, const struct peer_message *message) {
    if (!pressure_is_on()) {
        return;
    }
    if (message->type == SNAPSHOT_ACCEPT && kernel_random(4) == 0) {
        begin_episode(cluster_node(from), FULL_DISK);
    } else if (message->type == SNAPSHOT_OFFER &&
               (is_in_effect(to, SLOW_POOL) || kernel_random(2) == 0)) {
        struct transfer *transfer = sim_alloc(sizeof *transfer);
        *transfer = (struct transfer){.from = from, .to = to, .shard = message->group};
        begin_episode(cluster_node(to), SLOW_POOL);
        kernel_at(kernel_now() + kernel_delay(50 * SIM_MS), NULL, interrupt_transfer, transfer);
    } else if (message->type == PEER_MESSAGE_REPLY && message->n_attachments > 0 &&
               message->attachments[0]->size > 16 * KIB && kernel_random(12) == 0) {
        begin_episode(cluster_node(to), STARVED);
    }
}

/* A delay on the loop's thread would pause the whole node, which is a different fault. */
void pressure_delay_job(void) {
    const struct process *process = process_current();
    if (process != NULL && is_in_effect(process->host->number, SLOW_JOBS) && !uv_is_loop_thread() &&
        kernel_random(8) == 0) {
        thread_sleep(kernel_random(300 * SIM_MS));
    }
}
