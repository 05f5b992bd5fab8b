#include "node/local/local_node.h"

#include <stdio.h>

#include "base/list.h"
#include "node/process/release.h"
#include "os/clock.h"

struct task {
    uv_work_t request;
    struct local_node *local;
    void (*work)(void *data);
    void (*done)(void *data);
    void *data;
};

struct local_path local_path(const struct local_node *local, const char *name) {
    struct local_path path;
    snprintf(path.text, sizeof path.text, "%s/%s", local->config->data_dir, name);
    return path;
}

struct peer_identity local_handshake(const struct local_node *local) {
    struct peer_identity handshake = {.incarnation = local->identity.incarnation,
                                      .cluster_id = local->identity.cluster_id,
                                      .level = release_level(),
                                      .is_restoring = local_is_restoring(local)};
    snprintf(handshake.release, sizeof handshake.release, "%s", release_name());
    return handshake;
}

bool local_log_is_due(uint64_t *last_ms, uint64_t every_ms) {
    uint64_t now_ms = clock_monotonic_ms();
    bool is_due = *last_ms == 0 || now_ms >= *last_ms + every_ms;
    *last_ms = is_due ? now_ms : *last_ms;
    return is_due;
}

static void run_task(uv_work_t *request) {
    const struct task *task = LIST_ENTRY(request, struct task, request);
    task->work(task->data);
}

static void finish_task(uv_work_t *request, int status) {
    struct task *task = LIST_ENTRY(request, struct task, request);
    (void)status;
    task->done(task->data);
    local_release(task->local);
    mem_free(task);
}

void local_offload(struct local_node *local, void (*work)(void *), void (*done)(void *),
                   void *data) {
    struct task *task = mem_alloc(sizeof *task);
    *task = (struct task){.local = local, .work = work, .done = done, .data = data};
    local->references++;
    (void)uv_queue_work(local->loop, &task->request, run_task, finish_task);
}

void local_release(struct local_node *local) {
    if (--local->references == 0) {
        local->on_released(local);
    }
}
