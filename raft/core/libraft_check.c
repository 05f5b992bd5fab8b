/* The version alone cannot identify the library. The shared library of 0.22.1 does not export its
 * version, and later commits change who frees memory without changing the version or the soname.
 * The check therefore also observes who owns the memory of two events. */
#include "raft/core/libraft_check.h"

#include "base/assert.h"
#include "base/mem.h"
#include "raft/core/libraft.h"

#pragma weak raft_version_number

/* Starts a sole voter, which becomes the leader. A tested library takes over the configuration. */
static bool takes_configuration(struct raft *raft) {
    struct raft_snapshot_metadata metadata = {.index = 1, .term = 1, .configuration_index = 1};
    raft_configuration_init(&metadata.configuration);
    int rv = raft_configuration_add(&metadata.configuration, 1, "check", RAFT_VOTER);
    ASSERT(rv == 0);
    struct raft_update update;
    struct raft_event event = {.type = RAFT_START, .capacity = UINT16_MAX};
    event.start.term = 1;
    event.start.metadata = &metadata;
    event.start.start_index = 2;
    const struct raft_server *servers = metadata.configuration.servers;
    return raft_step(raft, &event, &update) == 0 && libraft_configuration(raft)->servers == servers;
}

/* A tested library returns the caller's array of entries, and not a copy for the caller to free. */
static bool borrows_entries(struct raft *raft) {
    struct raft_update update;
    struct raft_entry entry = {.term = raft_current_term(raft), .type = RAFT_COMMAND};
    entry.batch = raft_calloc(1, 1);
    ASSERT(entry.batch != NULL);
    entry.buf = (struct raft_buffer){.base = entry.batch, .len = 1};
    struct raft_event event = {.type = RAFT_SUBMIT, .capacity = UINT16_MAX};
    event.submit.entries = &entry;
    event.submit.n = 1;
    if (raft_step(raft, &event, &update) != 0 || (update.flags & RAFT_UPDATE_ENTRIES) == 0 ||
        update.entries.batch != &entry) {
        return false;
    }
    raft_free(entry.batch);
    return true;
}

static enum error_code refuse(struct error *error, const char *finding) {
    return error_set(error, ERROR_INVALID,
                     "the installed libraft is not tested with invoke-kv, because %s; install "
                     "libraft %d.%d.%d",
                     finding, RAFT_VERSION_MAJOR, RAFT_VERSION_MINOR, RAFT_VERSION_RELEASE);
}

enum error_code libraft_check(struct error *error) {
    /* The build accepts only the headers of the tested version. */
    if (raft_version_number != NULL && raft_version_number() != RAFT_VERSION_NUMBER) {
        return refuse(error, "it reports another version");
    }
    struct raft *raft = mem_zalloc(1, sizeof *raft);
    if (raft_init(raft, NULL, NULL, 1, "check") != 0) {
        return refuse(error, "it cannot be initialized");
    }
    libraft_disable_tracing(raft);
    if (!takes_configuration(raft) || !borrows_entries(raft)) {
        return refuse(error, "it has other rules for freeing memory");
    }
    raft_close(raft, NULL);
    mem_free(raft);
    return ERROR_NONE;
}
