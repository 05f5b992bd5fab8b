#include "node/local/descriptors.h"

#include <inttypes.h>
#include <sys/resource.h>

#include "base/threshold.h"
#include "node/connections/acceptor_uv.h"
#include "node/process/logging.h"

enum {
    FDS_FOR_PROCESS = 64, /* standard streams, the loop's own, data directory, log and its spares */
    HTTP_CONNECTIONS_MIN = 128,
    FDS_FOR_HTTP = HTTP_CONNECTIONS_MIN + 16,
    FDS_PER_SHARD = 16,      /* metadata database, first SSTables, a snapshot */
    FDS_PER_EXTRA_SHARD = 8, /* only a few shards snapshot or compact at a time */
    FDS_PER_PEER = 16,       /* links, queues and handshakes in both directions */
    FDS_FOR_LOG_SEGMENTS = 256,
    CONNECTIONS_MIN = 16
};

enum {
    FDS_PER_REPLICA =
        5, /* outside the file cache: the metadata database, and a snapshot or legacy file */
    FDS_FOR_BACKGROUND =
        64, /* one compaction and one export, which each open a file per sorted run */
    FILE_CACHE_MIN = 32,
    FILE_CACHE_MAX = 16384 /* a quarter of the mappings that Linux allows by default */
};

/* The descriptors that all shards may use together. Like the limit, this is per process. */
static uint64_t available_to_shards = UINT64_MAX;

static uint64_t fds_for_shards(const struct config *config) {
    uint64_t few = config->shards < LIMIT_FEW_SHARDS ? config->shards : LIMIT_FEW_SHARDS;
    return FDS_PER_SHARD * few + FDS_PER_EXTRA_SHARD * (config->shards - few);
}

/* The default pool fits in the margin of the other reserves, so existing limits remain enough. */
static uint64_t fds_for_scripts(const struct config *config) {
    enum { IN_MARGIN = 64 };
    return config->script_processes > IN_MARGIN ? config->script_processes - IN_MARGIN : 0;
}

/* Rejected and closed connections keep their descriptors until the end of the loop iteration. */
uint64_t descriptors_reserved_count(const struct config *config) {
    return FDS_FOR_PROCESS + FDS_FOR_HTTP + FDS_FOR_LOG_SEGMENTS + fds_for_shards(config) +
           fds_for_scripts(config) + (uint64_t)FDS_PER_PEER * config->n_nodes +
           ACCEPTOR_PER_ITERATION + 64;
}

unsigned descriptors_for_file_cache(unsigned n_replicas) {
    uint64_t taken = FDS_FOR_BACKGROUND + (uint64_t)FDS_PER_REPLICA * n_replicas;
    uint64_t left =
        available_to_shards > taken + FILE_CACHE_MIN ? available_to_shards - taken : FILE_CACHE_MIN;
    uint64_t most = THRESHOLD(FILE_CACHE_MAX);
    return (unsigned)(left < most ? left : most);
}

/* Raises the soft limit to the hard limit, because shards open more files as they grow. Also tries
 * to raise the hard limit if it is below `needed`. */
static rlim_t raise_limit(uint64_t needed) {
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit) != 0) {
        return 0;
    }
    rlim_t most = limit.rlim_max > needed ? limit.rlim_max : (rlim_t)needed;
    struct rlimit raised = {.rlim_cur = most, .rlim_max = most};
    if (setrlimit(RLIMIT_NOFILE, &raised) == 0) {
        return most;
    }
    raised = (struct rlimit){.rlim_cur = limit.rlim_max, .rlim_max = limit.rlim_max};
    return setrlimit(RLIMIT_NOFILE, &raised) == 0 ? raised.rlim_cur : limit.rlim_cur;
}

void descriptors_raise(void) {
    (void)raise_limit(0);
}

/* HTTP connections beyond the minimum share the spare descriptors with the file cache. Returns how
 * many they take. */
static uint64_t provide_for_http(struct config *config, uint64_t spare) {
    if (config->http_max_connections <= HTTP_CONNECTIONS_MIN) {
        return 0;
    }
    uint64_t fits = HTTP_CONNECTIONS_MIN + spare / 3 * 2;
    if (config->http_max_connections > fits) {
        config->http_max_connections = (unsigned)fits;
        say_info("HTTP connection limit lowered to fit the open file limit", "limit=%" PRIu64,
                 fits);
    }
    return config->http_max_connections - HTTP_CONNECTIONS_MIN;
}

enum error_code descriptors_ensure_limit(struct config *config, struct error *error) {
    uint64_t reserve = descriptors_reserved_count(config);
    uint64_t needed = config->max_connections + reserve;
    uint64_t given = raise_limit(needed);
    uint64_t spare = given > needed ? given - needed : 0;
    available_to_shards = fds_for_shards(config) + spare - provide_for_http(config, spare);
    if (given >= needed) {
        return ERROR_NONE;
    }
    uint64_t fits = given > reserve ? given - reserve : 0;
    if (fits < CONNECTIONS_MIN) {
        return error_set(error, ERROR_INVALID,
                         "the open file limit is %" PRIu64 ", but the node needs %" PRIu64
                         " in addition to client connections; raise the limit (ulimit -n, or "
                         "LimitNOFILE= in the unit) to %" PRIu64,
                         given, reserve, needed);
    }
    if (config->is_set[CONFIG_KEY_max_connections]) {
        return error_set(error, ERROR_INVALID,
                         "max_connections = '%u': needs %" PRIu64
                         " open files, but the limit is %" PRIu64
                         "; raise the limit (ulimit -n, or LimitNOFILE= in the unit) or set "
                         "max_connections to at most %" PRIu64,
                         config->max_connections, needed, given, fits);
    }
    say_warn("max_connections reduced because the open file limit is too low",
             "max_connections=%" PRIu64 " open_files=%" PRIu64 " needed=%" PRIu64 " detail=%s",
             fits, given, needed,
             "to allow more clients, raise ulimit -n or LimitNOFILE= to `needed`");
    config->max_connections = (unsigned)fits;
    return ERROR_NONE;
}
