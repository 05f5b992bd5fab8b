#include "node/offline/log_tool.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/mem.h"

enum { CHUNK_BYTES = 4 << 20, CHUNK_ENTRIES = 1024 };

enum error_code log_tool_open(struct log_tool *tool, const struct config *config,
                              const struct identity *identity, struct error *error) {
    char dir[CONFIG_PATH_SIZE + sizeof "/log"];
    snprintf(dir, sizeof dir, "%s/log", config->data_dir);
    *tool = (struct log_tool){.log = NULL};
    uv_loop_init(&tool->loop);
    struct log_options options = {.dir = dir,
                                  .n_groups = identity->n_shards,
                                  .segment_size = config->segment_size,
                                  .cache_size = config->log_cache,
                                  .identity = identity->incarnation,
                                  .must_exist = identity->boot > 0};
    return log_open(&tool->log, &tool->loop, &options, error);
}

static void set_flag(void *flag) {
    *(bool *)flag = true;
}

static void on_durable(struct log_request *request) {
    set_flag(request->data);
}

/* Requests complete in order, so one that changes nothing serves as a barrier. */
void log_tool_sync(struct log_tool *tool) {
    bool is_durable = false;
    struct log_request request = {.done = on_durable, .data = &is_durable};
    struct log_group_state state = log_state(tool->log, 0);
    log_set_vote(tool->log, 0, state.term, state.voted_for, &request);
    log_submit_pending(tool->log);
    while (!is_durable) {
        uv_run(&tool->loop, UV_RUN_ONCE);
        log_submit_pending(tool->log);
    }
}

void log_tool_close(struct log_tool *tool) {
    bool is_closed = false;
    log_close(tool->log, set_flag, &is_closed);
    while (!is_closed) {
        uv_run(&tool->loop, UV_RUN_ONCE);
    }
    (void)uv_run(&tool->loop, UV_RUN_DEFAULT);
    (void)uv_loop_close(&tool->loop);
}

struct chunk {
    bool is_read;
    enum error_code code;
    struct log_entry *entries;
    unsigned n;
};

static void on_chunk_read(void *data, enum error_code code, uint64_t first,
                          struct log_entry *entries, unsigned n) {
    (void)first;
    *(struct chunk *)data =
        (struct chunk){.is_read = true,
                       .code = code,
                       .entries = n > 0 ? mem_dup(entries, n * sizeof *entries) : NULL,
                       .n = n};
}

static enum error_code read_chunk(struct log_tool *tool, unsigned shard, uint64_t first,
                                  uint64_t last, struct chunk *chunk, struct error *error) {
    uint64_t left = last - first + 1;
    log_read(tool->log, shard, first, left < CHUNK_ENTRIES ? (unsigned)left : CHUNK_ENTRIES,
             CHUNK_BYTES, on_chunk_read, chunk);
    while (!chunk->is_read) {
        uv_run(&tool->loop, UV_RUN_ONCE);
    }
    return chunk->code == ERROR_NONE
               ? ERROR_NONE
               : error_set(error, chunk->code, "cannot read entry %" PRIu64 " of shard %u: %s",
                           first, shard, error_describe(chunk->code));
}

enum error_code log_tool_walk(struct log_tool *tool, unsigned shard, uint64_t first, uint64_t last,
                              log_tool_visit_fn visit, void *data, struct error *error) {
    uint64_t next = first;
    enum error_code code = ERROR_NONE;
    while (next <= last && code == ERROR_NONE) {
        struct chunk chunk = {.is_read = false};
        code = read_chunk(tool, shard, next, last, &chunk, error);
        for (unsigned i = 0; i < chunk.n; i++) {
            const struct log_entry *read = &chunk.entries[i];
            const struct machine_entry entry = {.index = next++,
                                                .term = read->term,
                                                .kind = (enum machine_entry_kind)read->kind,
                                                .payload = payload_slice(read->payload)};
            code = code == ERROR_NONE ? visit(data, &entry, error) : code;
            payload_unref(read->payload);
        }
        mem_free(chunk.entries);
    }
    return code;
}
