/* An operator who requests splits through random nodes, regardless of other faults. */
#include "tests/sim/checks/splits.h"
#include "tests/sim/cluster.h"
#include "tests/sim/workloads/client.h"
#include "tests/sim/workloads/line.h"
#include "tests/sim/workloads/workloads.h"

static struct line *line;
static unsigned n_wanted;
static uint64_t mean_ns;
static bool isolates;
static bool has_stopped;

static void on_up(void *data) {
    (void)data;
    if (cluster_options()->auth) {
        line_send(line, "AUTH admin %s", CLUSTER_ADMIN_SECRET);
    }
    isolates = kernel_random(2) == 0;
    if (isolates) {
        const char *project = kernel_random(2) == 0 ? workloads_some_project() : NULL;
        line_send(line, "CLUSTER ISOLATE %s", project != NULL ? project : clients_some_project());
    } else {
        line_send(line, "CLUSTER SPLIT %u", (unsigned)kernel_random(cluster_shards()));
    }
}

/* A split may be refused for many reasons, and an unanswered request may still take effect. */
static void on_reply(void *data, const struct reply_value *value) {
    (void)data;
    if (value->kind == LINE_INTEGER) {
        sim_log("the operator is promised shard %lld", (long long)value->integer);
        cover(isolates ? "projects isolated" : "shards split by an operator");
    } else if (value->kind == LINE_ERROR) {
        sim_log("the operator gets no split: %.*s", (int)value->text.size, value->text.data);
    }
}

static void on_down(void *data) {
    (void)data;
}

static void ask_for_split(void *data) {
    (void)data;
    line_close(line);
    if (!splitter_has_stopped()) {
        line_open(line, cluster_some_member());
        kernel_at(kernel_now() + kernel_delay(mean_ns), NULL, ask_for_split, NULL);
    }
}

void splitter_start(unsigned n_splits, uint64_t mean) {
    static const struct connection_callbacks events = {
        .up = on_up, .reply = on_reply, .down = on_down};
    line = line_new(&events, NULL);
    n_wanted = n_splits;
    mean_ns = mean;
    kernel_at(kernel_now() + kernel_delay(mean_ns), NULL, ask_for_split, NULL);
}

void splitter_stop(void) {
    has_stopped = true;
}

bool splitter_has_stopped(void) {
    return has_stopped || (n_wanted > 0 && splits_known()->n_splits >= n_wanted);
}
