#include "raft/identity.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/random.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/bytes.h"
#include "base/mem.h"
#include "os/fs.h"
#include "os/whole_file.h"

enum { PEERS_MAX = LIMIT_NODES * 4 };

static const char identity_magic[] = "IKVIDENT";
static const char boot_magic[] = "IKVBOOT\n";
static const char peers_magic[] = "IKVPEERS";

/* Creates the directory, durably. */
static enum error_code make_dir(const char *dir, struct error *error) {
    return fs_ensure_directory(dir) == 0
               ? ERROR_NONE
               : error_set_errno(error, errno, "cannot create data directory %s", dir);
}

static enum error_code lock_refused(int file, const char *dir, struct error *error) {
    char holder[32] = {0};
    ssize_t size = pread(file, holder, sizeof holder - 1, 0);
    long pid = size > 0 ? strtol(holder, NULL, 10) : 0;
    return error_set(error, ERROR_LOCKED,
                     "data directory %s is in use by the process with pid %ld: stop it, or give "
                     "this node a directory of its own",
                     dir, pid);
}

/* Records this process's pid, so that a process that cannot get the lock can report the holder. */
static enum error_code write_pid(int file, const char *path, struct error *error) {
    char text[32];
    int size = snprintf(text, sizeof text, "%ld\n", (long)getpid());
    /* Truncation is refused if the file has a second hard link. That is harmless, because the
     * newline terminates the pid. */
    if (fs_truncate(file, 0) != 0 && errno != EMLINK) {
        return error_set_errno(error, errno, "cannot truncate %s", path);
    }
    ssize_t written = pwrite(file, text, (size_t)size, 0);
    if (written < 0) {
        return error_set_errno(error, errno, "cannot write %s", path);
    }
    /* A short write means that a limit was reached, and does not set errno. */
    return written == size ? ERROR_NONE
                           : error_set(error, ERROR_IO,
                                       "cannot write %s: only %zd of %d bytes were written; check "
                                       "free disk space, disk quotas and the file size limit",
                                       path, written, size);
}

enum error_code identity_lock(const char *dir, int *fd, struct error *error) {
    char path[PATH_MAX];
    *fd = -1;
    enum error_code code = whole_file_path(path, dir, "lock", error);
    if (code == ERROR_NONE) {
        code = make_dir(dir, error);
    }
    if (code != ERROR_NONE) {
        return code;
    }
    int file = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    if (file < 0) {
        return error_set_errno(error, errno, "cannot open %s", path);
    }
    if (TEMP_FAILURE_RETRY(flock(file, LOCK_EX | LOCK_NB)) != 0) {
        code = errno == EWOULDBLOCK ? lock_refused(file, dir, error)
                                    : error_set_errno(error, errno, "cannot lock %s", path);
        close(file);
        return code;
    }
    code = write_pid(file, path, error);
    if (code != ERROR_NONE) {
        close(file);
        return code;
    }
    *fd = file;
    return ERROR_NONE;
}

/* Receives the name of a file that exists only in an initialized data directory. */
struct data_search {
    char name[NAME_MAX + 1];
};

static bool name_ends(const char *name, const char *end) {
    size_t size = strlen(name);
    return size >= strlen(end) && strcmp(name + size - strlen(end), end) == 0;
}

static void search_data(void *context, const char *name) {
    struct data_search *search = context;
    if (strcmp(name, "log") == 0 || strcmp(name, "peers") == 0 || strcmp(name, "boot") == 0 ||
        name_ends(name, ".db") || name_ends(name, ".db-wal")) {
        snprintf(search->name, sizeof search->name, "%s", name);
    }
}

static enum error_code random_incarnation(uint64_t *incarnation, struct error *error) {
    do {
        ssize_t size = getrandom(incarnation, sizeof *incarnation, 0);
        if (size < 0 && errno != EINTR) {
            return error_set_errno(error, errno, "cannot get random bytes");
        }
        if (size != sizeof *incarnation) {
            *incarnation = 0;
        }
    } while (*incarnation == 0);
    return ERROR_NONE;
}

static unsigned joined_bitmap_words(const struct identity *identity) {
    return identity->membership_state == IDENTITY_JOINING ? (identity->n_shards + 63) / 64 : 0;
}

static enum error_code identity_write(const char *dir, const struct identity *identity,
                                      struct error *error) {
    struct buffer bytes = {.data = NULL};
    whole_file_begin(&bytes, identity_magic);
    buffer_put_u32(&bytes, identity->n_shards);
    buffer_put_u64(&bytes, identity->node_id);
    buffer_put_u64(&bytes, identity->incarnation);
    buffer_put_bytes(&bytes, slice_of(identity->cluster));
    buffer_put_u64(&bytes, identity->cluster_id);
    buffer_put_u8(&bytes, (uint8_t)identity->membership_state);
    for (unsigned i = 0; i < joined_bitmap_words(identity); i++) {
        buffer_put_u64(&bytes, identity->arrived.words[i]);
    }
    for (unsigned i = 0; i < LIMIT_SHARDS; i++) {
        if (identity->floors[i].index > 0) {
            buffer_put_u32(&bytes, i);
            buffer_put_u64(&bytes, identity->floors[i].index);
            buffer_put_u64(&bytes, identity->floors[i].term);
        }
    }
    enum error_code code = whole_file_replace(dir, "identity", &bytes, error);
    buffer_free(&bytes);
    return code;
}

static enum error_code identity_create(const char *dir, const char *cluster, uint64_t node_id,
                                       unsigned n_shards, struct identity *identity,
                                       struct error *error) {
    struct data_search search = {.name = ""};
    int result = fs_status(fs_list(dir, search_data, &search));
    if (result != 0) {
        return error_set_errno(error, -result, "cannot read data directory %s", dir);
    }
    if (search.name[0] != '\0') {
        return error_set(error, ERROR_CORRUPT,
                         "data directory %s contains %s but no identity file: restore the file, or "
                         "rebuild this node from its peers (replace the node)",
                         dir, search.name);
    }
    snprintf(identity->cluster, sizeof identity->cluster, "%s", cluster);
    identity->node_id = node_id;
    identity->n_shards = n_shards;
    enum error_code code = random_incarnation(&identity->incarnation, error);
    return code == ERROR_NONE ? identity_write(dir, identity, error) : code;
}

/* Reads the floors at the end of the identity file. Returns false if they are malformed. */
static bool read_floors(struct reader *body, struct identity *identity) {
    while (!body->failed && body->rest.size > 0) {
        uint32_t shard = reader_u32(body);
        if (shard >= LIMIT_SHARDS) {
            return false;
        }
        identity->floors[shard].index = reader_u64(body);
        identity->floors[shard].term = reader_u64(body);
    }
    return reader_done(body);
}

static enum error_code identity_parse(const char *dir, struct reader *body,
                                      struct identity *identity, struct error *error) {
    identity->n_shards = reader_u32(body);
    identity->node_id = reader_u64(body);
    identity->incarnation = reader_u64(body);
    struct slice cluster = reader_bytes(body);
    identity->cluster_id = reader_u64(body);
    uint8_t membership_state = reader_u8(body);
    identity->membership_state = (enum identity_membership)membership_state;
    if (identity->n_shards > LIMIT_SHARDS) {
        return whole_file_malformed(dir, "identity", error);
    }
    for (unsigned i = 0; i < joined_bitmap_words(identity); i++) {
        shard_set_put_word(&identity->arrived, i, reader_u64(body));
    }
    if (!read_floors(body, identity) || cluster.data == NULL ||
        membership_state > IDENTITY_RESTORING || cluster.size > IDENTITY_CLUSTER_MAX ||
        identity->incarnation == 0) {
        return whole_file_malformed(dir, "identity", error);
    }
    slice_to_text(cluster, identity->cluster, sizeof identity->cluster);
    return ERROR_NONE;
}

static enum error_code identity_check(const char *dir, const char *cluster, uint64_t node_id,
                                      unsigned n_shards, const struct identity *identity,
                                      struct error *error) {
    if (strcmp(identity->cluster, cluster) != 0) {
        return error_set(error, ERROR_MISMATCH,
                         "data directory %s belongs to cluster \"%s\", but this node is configured "
                         "for cluster \"%s\": correct the configuration or use another directory",
                         dir, identity->cluster, cluster);
    }
    if (identity->node_id != node_id) {
        return error_set(error, ERROR_MISMATCH,
                         "data directory %s belongs to node %" PRIu64
                         ", but this node is configured as node %" PRIu64
                         ": correct the configuration or use another directory",
                         dir, identity->node_id, node_id);
    }
    if (identity->n_shards != n_shards) {
        return error_set(error, ERROR_MISMATCH,
                         "data directory %s has %u shards, but %u are configured: the number is "
                         "fixed when a cluster is created, set it back to %u",
                         dir, identity->n_shards, n_shards, identity->n_shards);
    }
    return ERROR_NONE;
}

static enum error_code boot_load(const char *dir, struct identity *identity, struct error *error) {
    struct buffer bytes = {.data = NULL};
    struct reader body;
    bool found;
    enum error_code code = whole_file_load(dir, "boot", boot_magic, &bytes, &body, &found, error);
    identity->boot = 0;
    if (code == ERROR_NONE && found) {
        uint64_t incarnation = reader_u64(&body);
        identity->boot = reader_u64(&body);
        if (!reader_done(&body)) {
            code = whole_file_malformed(dir, "boot", error);
        } else if (incarnation != identity->incarnation) {
            code = error_set(error, ERROR_MISMATCH,
                             "%s/boot was copied from another data directory: remove this data "
                             "directory and rebuild the node from its peers (replace the node)",
                             dir);
        }
    }
    buffer_free(&bytes);
    return code;
}

enum error_code identity_open(const char *dir, const char *cluster, uint64_t node_id,
                              unsigned n_shards, struct identity *identity, struct error *error) {
    *identity = (struct identity){.node_id = 0};
    if (cluster[0] == '\0' || strlen(cluster) > IDENTITY_CLUSTER_MAX) {
        return error_set(error, ERROR_INVALID, "a cluster name must have 1 to %d bytes, not %zu",
                         IDENTITY_CLUSTER_MAX, strlen(cluster));
    }
    enum error_code code = make_dir(dir, error);
    if (code != ERROR_NONE) {
        return code;
    }
    struct buffer bytes = {.data = NULL};
    struct reader body;
    bool found;
    code = whole_file_load(dir, "identity", identity_magic, &bytes, &body, &found, error);
    if (code == ERROR_NONE && !found) {
        code = identity_create(dir, cluster, node_id, n_shards, identity, error);
    } else if (code == ERROR_NONE) {
        code = identity_parse(dir, &body, identity, error);
        if (code == ERROR_NONE) {
            code = identity_check(dir, cluster, node_id, n_shards, identity, error);
        }
        if (code == ERROR_NONE) {
            code = boot_load(dir, identity, error);
        }
    }
    buffer_free(&bytes);
    return code;
}

enum error_code identity_read(const char *dir, struct identity *identity, struct error *error) {
    struct buffer bytes = {.data = NULL};
    struct reader body;
    bool found = false;
    *identity = (struct identity){.node_id = 0};
    enum error_code code =
        whole_file_load(dir, "identity", identity_magic, &bytes, &body, &found, error);
    if (code == ERROR_NONE && !found) {
        code = error_set(error, ERROR_INVALID,
                         "%s is not a data directory: it has no identity file", dir);
    }
    code = code == ERROR_NONE ? identity_parse(dir, &body, identity, error) : code;
    code = code == ERROR_NONE ? boot_load(dir, identity, error) : code;
    buffer_free(&bytes);
    return code;
}

static enum error_code identity_change(const char *dir, struct identity *identity,
                                       const struct identity *changed, struct error *error) {
    enum error_code code = identity_write(dir, changed, error);
    if (code == ERROR_NONE) {
        *identity = *changed;
    }
    return code;
}

enum error_code identity_join(const char *dir, struct identity *identity, uint64_t cluster_id,
                              enum identity_membership membership_state, struct error *error) {
    struct identity changed = *identity;
    changed.cluster_id = cluster_id;
    changed.membership_state = membership_state;
    changed.arrived = (struct shard_set){0};
    return identity_change(dir, identity, &changed, error);
}

enum error_code identity_mark_joined(const char *dir, struct identity *identity,
                                     const struct shard_set *shards, struct error *error) {
    struct identity changed = *identity;
    SHARD_SET_EACH (i, shards) {
        shard_set_add(&changed.arrived, i);
    }
    if (shard_set_count(&changed.arrived) == identity->n_shards) {
        changed.membership_state = IDENTITY_MEMBER;
        changed.arrived = (struct shard_set){0};
    }
    return identity_change(dir, identity, &changed, error);
}

enum error_code identity_set_floor(const char *dir, struct identity *identity, unsigned shard,
                                   struct log_position floor, struct error *error) {
    struct identity changed = *identity;
    ASSERT(shard < LIMIT_SHARDS && !log_position_is_before(floor, identity->floors[shard]));
    changed.floors[shard] = floor;
    return identity_change(dir, identity, &changed, error);
}

enum error_code identity_increment_boot(const char *dir, struct identity *identity,
                                        struct error *error) {
    struct buffer bytes = {.data = NULL};
    whole_file_begin(&bytes, boot_magic);
    buffer_put_u64(&bytes, identity->incarnation);
    buffer_put_u64(&bytes, identity->boot + 1);
    enum error_code code = whole_file_replace(dir, "boot", &bytes, error);
    buffer_free(&bytes);
    if (code == ERROR_NONE) {
        identity->boot++;
    }
    return code;
}

static enum error_code peers_parse(struct known_peers *peers, struct reader *body,
                                   struct error *error) {
    uint64_t incarnation = reader_u64(body);
    uint32_t n = reader_u32(body);
    if (n > PEERS_MAX) {
        return whole_file_malformed(peers->dir, "peers", error);
    }
    for (uint32_t k = 0; k < n; k++) {
        peers->known[k].node_id = reader_u64(body);
        peers->known[k].incarnation = reader_u64(body);
    }
    if (!reader_done(body)) {
        return whole_file_malformed(peers->dir, "peers", error);
    }
    if (incarnation != peers->incarnation) {
        return error_set(error, ERROR_MISMATCH,
                         "%s/peers was copied from another data directory: remove this data "
                         "directory and rebuild the node from its peers (replace the node)",
                         peers->dir);
    }
    peers->n = n;
    return ERROR_NONE;
}

enum error_code known_peers_load(const char *dir, const struct identity *identity,
                                 struct known_peers *peers, struct error *error) {
    *peers = (struct known_peers){.incarnation = identity->incarnation};
    peers->dir = mem_strdup(dir);
    struct buffer bytes = {.data = NULL};
    struct reader body;
    bool found;
    enum error_code code = whole_file_load(dir, "peers", peers_magic, &bytes, &body, &found, error);
    if (code == ERROR_NONE && found) {
        code = peers_parse(peers, &body, error);
    }
    buffer_free(&bytes);
    if (code != ERROR_NONE) {
        known_peers_free(peers);
    }
    return code;
}

void known_peers_free(struct known_peers *peers) {
    mem_free(peers->dir);
    *peers = (struct known_peers){.dir = NULL};
}

static unsigned peers_find(const struct known_peers *peers, uint64_t node_id) {
    unsigned k = 0;
    while (k < peers->n && peers->known[k].node_id != node_id) {
        k++;
    }
    return k;
}

bool known_peers_get(const struct known_peers *peers, uint64_t node_id, uint64_t *incarnation) {
    unsigned k = peers_find(peers, node_id);
    if (k == peers->n) {
        return false;
    }
    *incarnation = peers->known[k].incarnation;
    return true;
}

static enum error_code peers_store(const struct known_peers *peers, struct error *error) {
    struct buffer bytes = {.data = NULL};
    whole_file_begin(&bytes, peers_magic);
    buffer_put_u64(&bytes, peers->incarnation);
    buffer_put_u32(&bytes, peers->n);
    for (unsigned k = 0; k < peers->n; k++) {
        buffer_put_u64(&bytes, peers->known[k].node_id);
        buffer_put_u64(&bytes, peers->known[k].incarnation);
    }
    enum error_code code = whole_file_replace(peers->dir, "peers", &bytes, error);
    buffer_free(&bytes);
    return code;
}

enum error_code known_peers_set(struct known_peers *peers, uint64_t node_id, uint64_t incarnation,
                                struct error *error) {
    struct known_peers changed = *peers;
    unsigned k = peers_find(peers, node_id);
    if (k == PEERS_MAX) {
        return error_set(
            error, ERROR_TOOBIG,
            "cannot record the identity of node %" PRIu64
            ": the limit of %d known nodes is reached; remove unused nodes from the cluster",
            node_id, PEERS_MAX);
    }
    changed.known[k].node_id = node_id;
    changed.known[k].incarnation = incarnation;
    changed.n = k == peers->n ? peers->n + 1 : peers->n;
    enum error_code code = peers_store(&changed, error);
    if (code == ERROR_NONE) {
        *peers = changed;
    }
    return code;
}

enum error_code known_peers_forget_all(struct known_peers *peers, struct error *error) {
    struct known_peers changed = *peers;
    changed.n = 0;
    enum error_code code = peers_store(&changed, error);
    if (code == ERROR_NONE) {
        *peers = changed;
    }
    return code;
}

enum error_code known_peers_forget(struct known_peers *peers, uint64_t node_id,
                                   struct error *error) {
    struct known_peers changed = *peers;
    unsigned k = peers_find(peers, node_id);
    if (k == peers->n) {
        return ERROR_NONE;
    }
    changed.known[k] = changed.known[--changed.n];
    enum error_code code = peers_store(&changed, error);
    if (code == ERROR_NONE) {
        *peers = changed;
    }
    return code;
}
