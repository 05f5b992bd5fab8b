/* A preloaded library that makes libraft act like an untested version. OTHER_LIBRAFT selects the
 * difference: "version", or a copy of the "configuration" or the "entries", as in the commits that
 * follow 0.22.1. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <raft.h>
#include <stdlib.h>
#include <string.h>

static bool differs_in(const char *what) {
    const char *selected = getenv("OTHER_LIBRAFT");
    return selected != NULL && strcmp(selected, what) == 0;
}

int raft_version_number(void) {
    return RAFT_VERSION_NUMBER + differs_in("version");
}

int raft_step(struct raft *raft, struct raft_event *event, struct raft_update *update) {
    int (*step)(struct raft *, struct raft_event *, struct raft_update *);
    *(void **)&step = dlsym(RTLD_NEXT, "raft_step");
    struct raft_event changed = *event;
    struct raft_snapshot_metadata metadata;
    if (differs_in("configuration") && event->type == RAFT_START && event->start.metadata != NULL) {
        const struct raft_configuration *given = &event->start.metadata->configuration;
        metadata = *event->start.metadata;
        raft_configuration_init(&metadata.configuration);
        for (unsigned i = 0; i < given->n; i++) {
            const struct raft_server *server = &given->servers[i];
            raft_configuration_add(&metadata.configuration, server->id, server->address,
                                   server->role);
        }
        changed.start.metadata = &metadata;
    }
    int result = step(raft, &changed, update);
    if (differs_in("entries") && result == 0 && (update->flags & RAFT_UPDATE_ENTRIES) != 0) {
        size_t size = update->entries.n * sizeof *update->entries.batch;
        update->entries.batch = memcpy(raft_malloc(size), update->entries.batch, size);
    }
    return result;
}
