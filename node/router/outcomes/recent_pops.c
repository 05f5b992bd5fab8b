#include "node/router/outcomes/recent_pops.h"

#include "base/limits.h"
#include "base/mem.h"

struct gateway {
    struct list_node link;
    uint64_t node;
    size_t bytes;
    struct list_node pops;
};

struct recent_pops {
    struct list_node gateways; /* the most recently active one last */
};

struct recent_pops *recent_pops_new(void) {
    struct recent_pops *pops = mem_alloc(sizeof *pops);
    list_init(&pops->gateways);
    return pops;
}

static size_t memory_of(const struct result *result) {
    return sizeof(struct recent_pop) + result->data.size;
}

static void shrink_to(struct gateway *gateway, size_t max_bytes) {
    LIST_DRAIN(struct recent_pop, pop, &gateway->pops, link) {
        if (gateway->bytes <= max_bytes) {
            return;
        }
        gateway->bytes -= memory_of(&pop->result.result);
        list_remove(&pop->link);
        mem_free(pop);
    }
}

static void free_gateway(struct gateway *gateway) {
    shrink_to(gateway, 0);
    list_remove(&gateway->link);
    mem_free(gateway);
}

void recent_pops_free(struct recent_pops *pops) {
    LIST_DRAIN(struct gateway, gateway, &pops->gateways, link) {
        free_gateway(gateway);
    }
    mem_free(pops);
}

static struct gateway *find_gateway(const struct recent_pops *pops, uint64_t node) {
    LIST_EACH(struct gateway, gateway, &pops->gateways, link) {
        if (gateway->node == node) {
            return gateway;
        }
    }
    return NULL;
}

/* The list can only be full if it includes nodes that have been removed. */
static struct gateway *use_gateway(struct recent_pops *pops, uint64_t node) {
    struct gateway *gateway = find_gateway(pops, node);
    if (gateway == NULL) {
        if (list_count(&pops->gateways) == LIMIT_NODES) {
            free_gateway(LIST_ENTRY(pops->gateways.next, struct gateway, link));
        }
        gateway = mem_zalloc(1, sizeof *gateway);
        gateway->node = node;
        list_init(&gateway->link);
        list_init(&gateway->pops);
    }
    list_move(&pops->gateways, &gateway->link);
    return gateway;
}

static void add_pop(struct gateway *gateway, unsigned shard, const struct job_result *from) {
    const struct buffer *data = &from->result.data;
    size_t memory = memory_of(&from->result);
    shrink_to(gateway, RECENT_POPS_BYTES - memory);
    struct recent_pop *pop = mem_alloc(memory);
    *pop = (struct recent_pop){.shard = shard,
                               .result = {.index = from->index,
                                          .request_id = from->request_id,
                                          .result.kind = from->result.kind}};
    pop->result.result.data = (struct buffer){.data = pop->data, .size = data->size};
    memcpy(pop->data, data->data, data->size);
    list_push(&gateway->pops, &pop->link);
    gateway->bytes += memory;
}

void recent_pops_add(struct recent_pops *pops, const struct job *job) {
    for (unsigned i = 0; i < job->applied.n_results; i++) {
        const struct job_result *each = &job->applied.results[i];
        if (each->is_remote_pop && each->result.kind == RESULT_ARRAY &&
            memory_of(&each->result) <= RECENT_POPS_BYTES) {
            add_pop(use_gateway(pops, each->request_id.node), job->shard, each);
        }
    }
}

const struct list_node *recent_pops_of(const struct recent_pops *pops, uint64_t node) {
    const struct gateway *gateway = find_gateway(pops, node);
    return gateway != NULL ? &gateway->pops : NULL;
}
