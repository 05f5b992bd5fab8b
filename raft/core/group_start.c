/* Bootstraps and starts a group. Validates its log first, because libraft does not. */
#include "base/assert.h"
#include "base/mem.h"
#include "raft/core/group_internal.h"
#include "raft/core/rescue.h"

bool group_is_blank(const struct group *group) {
    struct log_group_state state = log_state(group->options.log, group->options.number);
    /* A term of 1 without a vote is what an interrupted group_bootstrap() may leave behind:
     * elections begin with term 2. */
    return state.term <= 1 && state.voted_for == 0 && state.first == 1 && state.last == 0;
}

void group_bootstrap(struct group *group, struct payload *config, struct log_request *request) {
    ASSERT(!group->started && group_is_blank(group));
    struct log_entry entry = {.term = 1, .kind = LOG_ENTRY_CHANGE, .payload = config};
    log_set_vote(group->options.log, group->options.number, 1, 0, NULL);
    log_append(group->options.log, group->options.number, 1, &entry, 1, request);
}

/* Checks libraft's preconditions for a log entry. */
static enum error_code check_entry(const struct group *group, const struct log_group_state *state,
                                   uint64_t index, uint64_t term, enum log_entry_kind kind,
                                   uint64_t previous_term, struct error *error) {
    const char *what = NULL;
    if (index == 1 && kind != LOG_ENTRY_CHANGE) {
        what = "is not the cluster's initial Raft configuration";
    } else if (term < previous_term || term > state->term) {
        what = "has a term that is out of order";
    }
    return what == NULL ? ERROR_NONE
                        : error_set(error, ERROR_CORRUPT,
                                    "shard %u: entry %llu of the log %s; rebuild this node from "
                                    "its peers",
                                    group->options.number, (unsigned long long)index, what);
}

/* Entries for RAFT_START: libraft only looks at terms, and at the contents of configurations. */
static enum error_code load_entries(struct group *group, const struct log_group_state *state,
                                    struct raft_entry *entries, struct error *error) {
    struct log *log = group->options.log;
    unsigned number = group->options.number;
    uint64_t previous_term = 0;
    void *batch = raft_malloc(1);
    ASSERT(batch != NULL);
    for (uint64_t index = state->first; index <= state->last; index++) {
        struct raft_entry *entry = &entries[index - state->first];
        uint64_t term = 0;
        enum log_entry_kind kind = LOG_ENTRY_COMMAND;
        if (!log_lookup(log, number, index, &term, &kind)) {
            raft_free(batch);
            return error_set(error, ERROR_CORRUPT,
                             "shard %u: entry %llu is missing from the log; rebuild this node from "
                             "its peers (replace the node)",
                             number, (unsigned long long)index);
        }
        enum error_code code = check_entry(group, state, index, term, kind, previous_term, error);
        if (code != ERROR_NONE) {
            raft_free(batch);
            return code;
        }
        previous_term = term;
        entry->term = term;
        entry->type = (enum raft_entry_type)kind;
        entry->batch = batch;
        if (kind == LOG_ENTRY_CHANGE) {
            struct log_entry loaded;
            bool cached = log_cached(log, number, index, &loaded);
            ASSERT(cached); /* the log keeps configurations in memory */
            if (!group_config_is_valid(payload_slice(loaded.payload))) {
                payload_unref(loaded.payload);
                raft_free(batch);
                return error_set(
                    error, ERROR_CORRUPT,
                    "shard %u: entry %llu of the log is not a valid Raft "
                    "configuration; rebuild this node from its peers (replace the node)",
                    number, (unsigned long long)index);
            }
            entry->buf.len = loaded.payload->size;
            entry->buf.base = mem_dup(loaded.payload->data, loaded.payload->size);
            payload_unref(loaded.payload);
        }
    }
    if (state->last < state->first) {
        raft_free(batch);
    }
    return ERROR_NONE;
}

static void free_entries(struct raft_entry *entries, uint64_t n) {
    if (n > 0) {
        raft_free(entries[0].batch);
    }
    for (uint64_t i = 0; i < n; i++) {
        mem_free(entries[i].buf.base);
    }
    mem_free(entries);
}

/* libraft makes a sole voter the leader without starting a new term. But entries sent before a
 * crash may exist on a learner and be missing locally, so new entries at those indexes need a new
 * term. Returns whether this node is the sole voter. */
static bool open_term_of_lone_voter(struct group *group, struct log_group_state *state,
                                    struct slice config, uint64_t config_index,
                                    const struct raft_entry *entries) {
    for (uint64_t index = state->first; index <= state->last; index++) {
        const struct raft_entry *entry = &entries[index - state->first];
        if (entry->type == RAFT_CHANGE && index > config_index) {
            config = slice_make(entry->buf.base, entry->buf.len);
        }
    }
    if (!group_may_campaign(group) || !group_self_votes(group, config, true)) {
        return false;
    }
    state->term++;
    state->voted_for = group->options.self;
    group_write_vote(group, state->term, state->voted_for);
    return true;
}

enum error_code group_start(struct group *group, uint64_t now_ms, uint64_t applied_index,
                            uint64_t applied_term, uint64_t config_index, struct slice config,
                            struct error *error) {
    struct raft_snapshot_metadata metadata;
    ASSERT(!group->started);
    struct log_group_state state = log_state(group->options.log, group->options.number);
    if (state.first > applied_index + 1) {
        return error_set(error, ERROR_CORRUPT,
                         "shard %u: the database ends at entry %llu but the log starts at %llu; "
                         "rebuild this node from its peers (replace the node)",
                         group->options.number, (unsigned long long)applied_index,
                         (unsigned long long)state.first);
    }
    rescue_reconcile(group->options.log, group->options.number, applied_index, applied_term);
    state = log_state(group->options.log, group->options.number);
    struct raft_event event = {.type = RAFT_START};
    if (applied_index > 0) {
        metadata.index = applied_index;
        metadata.term = applied_term;
        metadata.configuration_index = config_index;
        if (!group_config_decode(config, &metadata.configuration)) {
            return error_set(error, ERROR_CORRUPT,
                             "shard %u: the database has no valid Raft configuration; rebuild this "
                             "node from its peers (replace the node)",
                             group->options.number);
        }
        event.start.metadata = &metadata;
    }
    uint64_t n = state.last + 1 - state.first;
    struct raft_entry *entries = mem_zalloc(n + 1, sizeof *entries);
    enum error_code code = load_entries(group, &state, entries, error);
    if (code != ERROR_NONE) {
        if (event.start.metadata != NULL) {
            raft_configuration_close(&metadata.configuration);
        }
        for (uint64_t i = 0; i < n; i++) {
            mem_free(entries[i].buf.base);
        }
        mem_free(entries);
        return code;
    }
    group->refilling = !group_has_floor(group, applied_index);
    bool is_lone_voter = open_term_of_lone_voter(group, &state, config, config_index, entries);
    event.start.term = state.term;
    event.start.voted_for = (raft_id)state.voted_for;
    event.start.start_index = state.first;
    event.start.entries = entries;
    event.start.n_entries = (unsigned)n;
    group_set_now(group, now_ms);
    group->contact_ms = now_ms;
    group->started_ms = now_ms;
    group->started = true;
    group->commit_seen = applied_index;
    group_step(group, &event);
    free_entries(entries, n);
    if (is_lone_voter && libraft_expire_election_timer(&group->raft, group->now_ms)) {
        group_step(group, &(struct raft_event){.type = RAFT_TIMEOUT});
    }
    group->due.role = true;
    group->due.commit = true;
    return ERROR_NONE;
}
