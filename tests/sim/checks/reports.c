#include "tests/sim/checks/reports.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/mem.h"
#include "protocol/health/cluster_health.h"
#include "tests/sim/scenario.h"

static void read_report(struct node_info *node, unsigned id, const char *health) {
    static const char field[] = ", report, ";
    char head[32];
    char *rest;
    snprintf(head, sizeof head, "[id, %u, age_ms, ", id);
    const char *at = strstr(health, head);
    ASSERT(at != NULL);
    long age_ms = strtol(at + strlen(head), &rest, 10);
    if (age_ms >= 0) {
        const char *report = rest + strlen(field);
        const char *end = strstr(report, "\n]");
        ASSERT(end != NULL);
        node_info_parse(node, slice_make(report, (size_t)(end - report)));
        node->is_up = node->is_reached = age_ms <= REPORT_OLD_MS;
    }
}

struct cluster_info reports_gather(unsigned observer) {
    struct cluster_info cluster = {.n_nodes = cluster_options()->n_nodes};
    cluster.nodes = mem_zalloc(cluster.n_nodes, sizeof *cluster.nodes);
    for (unsigned id = 1; id <= cluster.n_nodes; id++) {
        cluster.nodes[id - 1].id = id;
        if (observer != 0 || cluster_node(id)->server != NULL) {
            read_report(&cluster.nodes[id - 1], id,
                        call_node(observer != 0 ? observer : id, "CLUSTER HEALTH"));
        }
    }
    cluster_count_shards(&cluster, cluster_options()->n_shards);
    return cluster;
}

static void write_problem(void *data, const struct health_problem *problem) {
    buffer_printf(data, "%s [%s]\n", problem->text, reason_table[problem->reason->code].code);
}

void reports_write_problems(uint64_t lag_max, struct buffer *out) {
    struct cluster_info cluster = reports_gather(0);
    (void)cluster_health(&cluster, &(struct health_criteria){.lag_max = lag_max}, write_problem,
                         out);
    cluster_free(&cluster);
}
