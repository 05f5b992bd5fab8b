#include "tests/unit/raft/core/group_rules/memory_log.h"

#include "base/assert.h"
#include "raft/log/fingerprint.h"

static void queue_write(struct log *log, struct log_request *request) {
    ASSERT(log->n_queued - log->n_completed < LOG_WRITES);
    unsigned slot = log->n_queued++ % LOG_WRITES;
    log->writes[slot].result = log->memory;
    log->writes[slot].request = request;
}

bool memory_log_sync_one(struct log *log) {
    if (log->n_completed == log->n_queued) {
        return false;
    }
    unsigned slot = log->n_completed++ % LOG_WRITES;
    struct log_request *request = log->writes[slot].request;
    log->disk = log->writes[slot].result;
    if (request != NULL) {
        request->done(request);
    }
    return true;
}

void memory_log_sync_all(struct log *log) {
    while (memory_log_sync_one(log)) {
    }
}

struct log_group_state log_state(const struct log *log, unsigned group) {
    ASSERT(group == 0);
    return log->memory.state;
}

bool log_lookup(const struct log *log, unsigned group, uint64_t index, uint64_t *term,
                enum log_entry_kind *kind) {
    struct log_group_state state = log_state(log, group);
    if (index == 0 || index + 1 < state.first || index > state.last) {
        return false;
    }
    *term = index < state.first ? state.base_term : log->memory.entries[index].term;
    *kind = index < state.first ? 0 : log->memory.entries[index].kind;
    return true;
}

uint16_t log_fingerprint(const struct log *log, unsigned group, uint64_t index) {
    struct log_group_state state = log_state(log, group);
    if (index < state.first || index > state.last) {
        return LOG_FINGERPRINT_UNKNOWN;
    }
    const struct log_entry *entry = &log->memory.entries[index];
    return log_entry_fingerprint(entry->kind, payload_slice(entry->payload));
}

bool log_cached(const struct log *log, unsigned group, uint64_t index, struct log_entry *entry) {
    struct log_group_state state = log_state(log, group);
    if (index < state.first || index > state.last) {
        return false;
    }
    *entry = log->memory.entries[index];
    payload_ref(entry->payload);
    return true;
}

/* Every entry is cached, so only truncated ones are ever read. */
void log_read(struct log *log, unsigned group, uint64_t first, unsigned n, uint64_t max_bytes,
              log_read_done done, void *data) {
    ASSERT(first < log_state(log, group).first && n > 0 && max_bytes > 0);
    done(data, ERROR_INVALID, first, NULL, 0);
}

void log_append(struct log *log, unsigned group, uint64_t first, const struct log_entry *entries,
                unsigned n, struct log_request *request) {
    struct log_group_state state = log_state(log, group);
    ASSERT(first >= state.first && first <= state.last + 1 && first + n <= IMAGE_ENTRIES);
    for (unsigned i = 0; i < n; i++) {
        log->memory.entries[first + i] = entries[i];
        if (entries[i].kind == LOG_ENTRY_BARRIER) {
            log->memory.entries[first + i].payload = log->barrier;
        }
    }
    log->memory.state.last = first + n - 1;
    queue_write(log, request);
}

void log_set_vote(struct log *log, unsigned group, uint64_t term, uint64_t voted_for,
                  struct log_request *request) {
    struct log_group_state state = log_state(log, group);
    ASSERT(term >= state.term);
    ASSERT(term > state.term || state.voted_for == 0 || state.voted_for == voted_for);
    log->memory.state.term = term;
    log->memory.state.voted_for = voted_for;
    queue_write(log, request);
}

void log_reset(struct log *log, unsigned group, uint64_t index, uint64_t term,
               struct log_request *request) {
    ASSERT(group == 0);
    log->memory.state.first = index + 1;
    log->memory.state.last = index;
    log->memory.state.base_term = term;
    queue_write(log, request);
}

void log_truncate_prefix(struct log *log, unsigned group, uint64_t index) {
    ASSERT(index <= log_state(log, group).last);
    if (index >= log->memory.state.first) {
        log->memory.state.first = index + 1;
        log->memory.state.base_term = log->memory.entries[index].term;
        queue_write(log, NULL);
    }
}

bool log_is_backlogged(const struct log *log, unsigned times) {
    (void)log;
    (void)times;
    return false;
}

bool log_has_space(const struct log *log) {
    return !log->is_full;
}

bool log_has_space_for(const struct log *log, uint64_t bytes) {
    (void)bytes;
    return !log->is_full;
}
