#include "node/cluster/heal/divergence.h"

#include <inttypes.h>

#include "base/assert.h"
#include "os/whole_file.h"

enum { LOG_INTERVAL_MS = 10000 };

/* The body: u64 cluster ID, u32 shard, u64 leader, u64 index. An offline recovery assigns a new
 * cluster ID, which invalidates the file. */
static const char file_name[] = "diverged";
static const char magic[] = "IKVDIVRG";

static enum error_code describe(unsigned shard, uint64_t leader, uint64_t index,
                                struct error *error) {
    return error_set(error, ERROR_MISMATCH,
                     "shard %u: this node's log has diverged from that of leader %" PRIu64
                     " and its quorum at entry %" PRIu64
                     "; nodes have probably gone back in time, as after a restore of VM snapshots; "
                     "keep this data directory, and replace the node (docs/runbook.md)",
                     shard, leader, index);
}

void divergence_log_conflict(uint64_t *logged_ms, unsigned shard, const struct group_event *event) {
    if (local_log_is_due(logged_ms, LOG_INTERVAL_MS)) {
        say_warn("the log conflicts with that of a peer",
                 "shard=%u node=%" PRIu64 " index=%" PRIu64 " detail=%s", shard, event->node,
                 event->index,
                 "if this repeats, nodes have gone back in time; start all nodes, so that a quorum "
                 "can decide, and see docs/runbook.md");
    }
}

void divergence_stop(const struct local_node *local, unsigned shard,
                     const struct group_event *event) {
    struct buffer bytes = {0};
    struct error error = {0};
    whole_file_begin(&bytes, magic);
    buffer_put_u64(&bytes, local->identity.cluster_id);
    buffer_put_u32(&bytes, shard);
    buffer_put_u64(&bytes, event->node);
    buffer_put_u64(&bytes, event->index);
    if (whole_file_replace(local->config->data_dir, file_name, &bytes, &error) != ERROR_NONE) {
        say_error("cannot record the divergence", "reason=%s detail=%s", error.message,
                  "do not start this node again before it has been replaced");
    }
    buffer_free(&bytes);
    (void)describe(shard, event->node, event->index, &error);
    assert_fatal("%s", error.message);
}

enum error_code divergence_check(const struct local_node *local, struct error *error) {
    const char *dir = local->config->data_dir;
    struct buffer bytes = {0};
    struct reader body;
    bool found = false;
    enum error_code code = whole_file_load(dir, file_name, magic, &bytes, &body, &found, error);
    if (code == ERROR_NONE && found) {
        uint64_t cluster_id = reader_u64(&body);
        unsigned shard = reader_u32(&body);
        uint64_t leader = reader_u64(&body);
        uint64_t index = reader_u64(&body);
        if (!reader_done(&body)) {
            code = whole_file_malformed(dir, file_name, error);
        } else if (cluster_id == local->identity.cluster_id) {
            code = describe(shard, leader, index, error);
        }
    }
    buffer_free(&bytes);
    return code;
}
