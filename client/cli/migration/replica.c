#include "client/cli/migration/replica.h"

#include "client/cli/migration/source_options.h"
#include "os/clock.h"

enum {
    POLL_MS = 100,
    /* By default, a primary pings its replicas every 10 s, and they disconnect after 60 s without
     * data. Both periods can be raised, so a longer silence does not prove that the link is broken.
     */
    SILENCE_MAX_MS = 65000
};

int replica_read_links(struct migration *migration) {
    struct error error = {0};
    return redis_nodes_read_links(&migration->nodes, &error) == ERROR_NONE
               ? EXIT_OK
               : source_fail(migration->cli, migration->selection.url.label, &error);
}

void replica_warn(const struct migration *migration) {
    const struct redis_node *node = redis_nodes_find_stale(&migration->nodes);
    if (node != NULL) {
        cli_note(migration->cli, "warning: %s " SOURCE_IS_STALE, node->url.label);
    }
}

/* A link stays up for a while after its primary has become unreachable, so only new data proves
 * that it works. */
static int await_primary(struct migration *migration, void *until_ms) {
    struct redis_node *node = migration->node;
    struct error error = {0};
    uint64_t silent_ms = clock_monotonic_ms() + SILENCE_MAX_MS;
    bool has_offset = node->link.state == LINK_UP;
    uint64_t offset = node->link.offset;
    for (bool is_first = true;; is_first = false) {
        if (redis_source_read_link(&node->source, &node->link, &error) != ERROR_NONE) {
            return migration_fail(migration, &error);
        }
        if (node->link.state == LINK_UP && !has_offset) { /* The link has just come up. */
            has_offset = true;
            offset = node->link.offset;
            silent_ms = clock_monotonic_ms() + SILENCE_MAX_MS;
        }
        bool is_silent = node->link.state == LINK_UP && node->link.offset == offset;
        if (is_silent && clock_monotonic_ms() >= silent_ms) {
            node->link.state = LINK_SILENT;
            is_silent = false;
        }
        bool may_recover = node->link.state == LINK_DOWN && !migration->mode.consent.allows_stale &&
                           clock_monotonic_ms() < *(const uint64_t *)until_ms;
        if (!is_silent && !may_recover) {
            return EXIT_OK;
        }
        if (is_first) {
            cli_note(migration->cli, "waiting for the replica %s to hear from its primary%s",
                     node->url.label, may_recover ? "; its link is down" : "");
        }
        clock_sleep_ms(POLL_MS);
        int code = migration_listen(migration, 0);
        if (code != EXIT_OK) {
            return code;
        }
    }
}

int replica_await_primaries(struct migration *migration, uint64_t until_ms) {
    return migration_each_node(migration, await_primary, &until_ms);
}
