#include "node/router/outcomes/script_order.h"

#include "base/hash_table.h"
#include "base/mem.h"

struct latest_run {
    struct hash_node node;
    struct list_node link;
    uint64_t sequence;
};

struct script_order {
    struct hash_table by_client;
    struct list_node runs; /* in the order of their last update */
};

/* The hash of the project has a secret seed. A collision would only cause a needless failure. */
static uint64_t key_of(const struct op *op) {
    return op->submission.project + op->client;
}

static void forget_before(struct script_order **order, uint64_t sequence) {
    if (*order == NULL) {
        return;
    }
    LIST_DRAIN(struct latest_run, run, &(*order)->runs, link) {
        if (run->sequence >= sequence) {
            return;
        }
        list_remove(&run->link);
        hash_table_remove(&(*order)->by_client, &run->node);
        mem_free(run);
    }
    hash_table_free(&(*order)->by_client);
    mem_free(*order);
    *order = NULL;
}

static void remember(struct script_order *order, const struct op *op) {
    uint64_t key = key_of(op);
    struct latest_run *run = HASH_FIND(struct latest_run, &order->by_client, node, key);
    if (run == NULL) {
        run = mem_zalloc(1, sizeof *run);
        list_init(&run->link);
        hash_table_insert(&order->by_client, &run->node, key);
    }
    run->sequence = op->routing.sequence > run->sequence ? op->routing.sequence : run->sequence;
    list_move(&order->runs, &run->link);
}

/* Results usually arrive in order, and then nothing is stored. */
void script_order_note_run(struct script_order **order, const struct list_node *inflight,
                           const struct op *op) {
    const struct op *oldest = LIST_ENTRY(inflight->next, const struct op, link);
    forget_before(order, oldest->routing.sequence);
    if (op == oldest) {
        return;
    }
    if (*order == NULL) {
        *order = mem_zalloc(1, sizeof **order);
        list_init(&(*order)->runs);
    }
    remember(*order, op);
}

bool script_order_is_overtaken(const struct script_order *order, const struct op *op) {
    uint64_t key = key_of(op);
    const struct latest_run *run =
        order != NULL ? HASH_FIND(struct latest_run, &order->by_client, node, key) : NULL;
    return run != NULL && run->sequence > op->routing.sequence;
}

void script_order_free(struct script_order **order) {
    forget_before(order, UINT64_MAX);
}
