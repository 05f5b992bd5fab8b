#include "node/cluster/state/budgets.h"

#include <inttypes.h>
#include <string.h>

#include "base/mem.h"
#include "base/number.h"
#include "node/machine/codec/command.h"
#include "os/whole_file.h"

/* A report has the line `request_budget:OWN,LOWEST`. The body of the file (os/whole_file.h) has
 * u32 node, u64 own, u64 lowest for each peer. */
static const char field[] = "\r\nrequest_budget:";
static const char file_name[] = "budgets";
static const char magic[] = "IKVBUDGT";

struct peer_budget {
    uint32_t node;
    uint64_t own_bytes;
    uint64_t lowest_bytes; /* among the nodes that the peer has heard from itself */
};

struct budgets {
    const struct config *config;
    bool is_changed;
    unsigned n;
    struct peer_budget peers[LIMIT_NODES];
};

static bool is_valid(uint64_t bytes) {
    return bytes > 0 && bytes % COMMAND_BUDGET_UNIT == 0;
}

static bool is_peer(const struct budgets *budgets, uint32_t node) {
    return node != budgets->config->node_id && config_find_node(budgets->config, node) != NULL;
}

/* If the table is full, some entry belongs to a node that is no longer configured. */
static struct peer_budget *find_slot(struct budgets *budgets, uint32_t node) {
    struct peer_budget *slot = budgets->peers;
    for (unsigned i = 0; i < budgets->n; i++) {
        if (slot[i].node == node) {
            return &slot[i];
        }
    }
    if (budgets->n < LIMIT_NODES) {
        return &slot[budgets->n++];
    }
    while (is_peer(budgets, slot->node)) {
        slot++;
    }
    return slot;
}

static void remember(struct budgets *budgets, struct peer_budget peer) {
    if (is_peer(budgets, peer.node) && is_valid(peer.own_bytes) && is_valid(peer.lowest_bytes)) {
        struct peer_budget *slot = find_slot(budgets, peer.node);
        budgets->is_changed |= slot->node != peer.node || slot->own_bytes != peer.own_bytes ||
                               slot->lowest_bytes != peer.lowest_bytes;
        *slot = peer;
    }
}

struct budgets *budgets_open(const struct config *config) {
    struct budgets *budgets = mem_zalloc(1, sizeof *budgets);
    struct buffer bytes = {0};
    struct reader body;
    struct error error;
    bool found = false;
    budgets->config = config;
    if (whole_file_load(config->data_dir, file_name, magic, &bytes, &body, &found, &error) !=
        ERROR_NONE) {
        say_warn("ignoring the unreadable request budgets of other nodes", "reason=%s",
                 error.message);
        found = false;
    }
    while (found && !body.failed && body.rest.size > 0) {
        struct peer_budget peer = {.node = reader_u32(&body)};
        peer.own_bytes = reader_u64(&body);
        peer.lowest_bytes = reader_u64(&body);
        remember(budgets, peer);
    }
    budgets->is_changed = false;
    buffer_free(&bytes);
    return budgets;
}

void budgets_save(struct budgets *budgets) {
    struct buffer bytes = {0};
    struct error error;
    if (!budgets->is_changed) {
        return;
    }
    whole_file_begin(&bytes, magic);
    for (unsigned i = 0; i < budgets->n; i++) {
        buffer_put_u32(&bytes, budgets->peers[i].node);
        buffer_put_u64(&bytes, budgets->peers[i].own_bytes);
        buffer_put_u64(&bytes, budgets->peers[i].lowest_bytes);
    }
    budgets->is_changed =
        whole_file_replace(budgets->config->data_dir, file_name, &bytes, &error) != ERROR_NONE;
    if (budgets->is_changed) {
        say_debug("cannot save the request budgets of other nodes", "reason=%s", error.message);
    }
    buffer_free(&bytes);
}

static uint64_t find_lowest(const struct budgets *budgets, bool includes_indirect) {
    uint64_t lowest = config_budget_bytes(budgets->config);
    for (unsigned i = 0; i < budgets->n; i++) {
        const struct peer_budget *peer = &budgets->peers[i];
        uint64_t bytes = includes_indirect ? peer->lowest_bytes : peer->own_bytes;
        lowest = bytes < lowest && is_peer(budgets, peer->node) ? bytes : lowest;
    }
    return lowest;
}

/* A node that has joined while another was down relies on what the remaining nodes know. */
uint64_t budgets_lowest_bytes(const struct budgets *budgets) {
    unsigned n_known = 1;
    for (unsigned i = 0; i < budgets->n; i++) {
        n_known += is_peer(budgets, budgets->peers[i].node);
    }
    return find_lowest(budgets, n_known < budgets->config->n_nodes);
}

/* Indirect values are not passed on, or a low budget would circulate after its node has grown. */
void budgets_write_report(const struct budgets *budgets, struct buffer *report) {
    /* The previous line has already written the leading CRLF. */
    buffer_printf(report, "%s%" PRIu64 ",%" PRIu64 "\r\n", field + 2,
                  config_budget_bytes(budgets->config), find_lowest(budgets, false));
}

void budgets_on_peer_report(struct budgets *budgets, uint32_t node, struct slice report) {
    const uint8_t *at = memmem(report.data, report.size, field, sizeof field - 1);
    if (at == NULL) {
        return;
    }
    at += sizeof field - 1;
    struct slice rest = slice_make(at, report.size - (size_t)(at - report.data));
    struct slice line = slice_cut(&rest, '\r');
    struct peer_budget peer = {.node = node};
    if (number_parse_next(&line, &peer.own_bytes) && number_parse_next(&line, &peer.lowest_bytes)) {
        remember(budgets, peer);
    }
}
