#include "node/sessions/tracking/freshness.h"

#include "base/mem.h"
#include "node/machine/codec/project_name.h"

enum { PROBE_INTERVAL_MS = 1000, PURGE_DELAY_MAX_MS = 1000 };

struct freshness_probe {
    struct trie_member member; /* in host->freshness_probes */
    struct session_host *host;
    unsigned references;
    struct op *read; /* in flight, or NULL */
    uint64_t sent_ms;
    struct freshness latest;
};

struct op *freshness_read_new(const struct session_host *host, struct slice project,
                              uint64_t token) {
    const struct command command = {
        .kind = COMMAND_PURGE_DELAY, .project = project, .token = token};
    struct op *op = mem_alloc(sizeof *op);
    *op = (struct op){.shard = slot_map_owner(session_host_slots(host), project_slot(project)),
                      .level = READ_LINEARIZABLE,
                      .client = (uintptr_t)op};
    command_encode(&op->command, &command, NULL, 0);
    return op;
}

void freshness_read_free(struct op *op) {
    op_free_command(op);
    mem_free(op);
}

struct freshness_probe *freshness_acquire(struct session_host *host, struct slice project) {
    struct freshness_probe *probe =
        TRIE_OWNER(trie_find(&host->freshness_probes, project), struct freshness_probe, member);
    if (probe == NULL) {
        probe = mem_zalloc(1, sizeof *probe);
        probe->host = host;
        trie_add(&host->freshness_probes, project, &probe->member);
    }
    probe->references++;
    return probe;
}

void freshness_release(struct freshness_probe *probe) {
    if (--probe->references > 0) {
        return;
    }
    if (probe->read != NULL) {
        probe->read->data = NULL;
    }
    trie_remove(&probe->host->freshness_probes, &probe->member);
    mem_free(probe);
}

static void on_answer(struct op *op, struct result *result) {
    struct freshness_probe *probe = op->data;
    if (probe != NULL) {
        probe->read = NULL;
        if (result->kind == RESULT_INTEGER && result->integer <= PURGE_DELAY_MAX_MS) {
            probe->latest = (struct freshness){op->run.seen_index, probe->sent_ms};
        }
    }
    freshness_read_free(op);
}

struct freshness freshness_poll(struct freshness_probe *probe, uint64_t now_ms) {
    if (probe->read == NULL && now_ms >= probe->latest.at_ms + PROBE_INTERVAL_MS) {
        probe->sent_ms = now_ms;
        probe->read = freshness_read_new(probe->host, probe->member.node->name, COMMAND_TOKEN_OPEN);
        probe->read->done = on_answer;
        probe->read->data = probe;
        probe->host->port.submit(probe->host->port.data, probe->read);
    }
    return probe->latest;
}
