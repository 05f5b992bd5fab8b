#include "node/cluster/state/fences.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/mem.h"
#include "node/process/last_words.h"
#include "node/process/logging.h"
#include "node/router/forward.h"
#include "os/clock.h"
#include "os/whole_file.h"
#include "protocol/health/reason.h"

enum {
    ANSWER_TIMEOUTS = 4, /* election timeouts for which a starting node waits for silent peers */
    RETRY_MS = 1000,
    DIRECTORY_TEXT_SIZE = 17
};

static const char file_name[] = "fences";
static const char magic[] = "IKVFENCE";

struct fences {
    const struct local_node *local;
    struct shards *shards;
    struct registry *registry;
    struct fence_list list;
    /* Directories that have sent the whole list back. They would have exited if it fenced them. */
    uint64_t confirmed[FENCES_MAX];
    unsigned n_confirmed;
    bool is_dirty;
    bool lacks_space; /* The latest attempt to save the list has found the disk full. */
    uint64_t tried_ms;
    uint64_t dialing_since_ms; /* Opening the shards may take long, and does not count. */
};

static bool contains(const uint64_t *directories, unsigned n, uint64_t directory) {
    for (unsigned i = 0; i < n; i++) {
        if (directories[i] == directory) {
            return true;
        }
    }
    return false;
}

bool fence_list_has(const struct fence_list *list, uint64_t directory) {
    return contains(list->directories, list->n, directory);
}

/* A full list may have omitted the directory. */
static bool may_have_survived(const struct fence_list *list, uint64_t directory) {
    return list->n_survivors == FENCES_MAX ||
           contains(list->survivors, list->n_survivors, directory);
}

void fence_list_add_survivor(struct fence_list *list, uint64_t directory) {
    if (directory != 0 && !may_have_survived(list, directory)) {
        list->survivors[list->n_survivors++] = directory;
    }
}

bool fence_list_add(struct fence_list *list, uint64_t directory) {
    if (list->n < FENCES_MAX && !fence_list_has(list, directory)) {
        list->directories[list->n++] = directory;
    }
    return fence_list_has(list, directory);
}

void fence_list_encode(const struct fence_list *list, struct buffer *out) {
    buffer_put_u64(out, list->cluster_id);
    buffer_put_u8(out, list->is_unrestored);
    for (unsigned i = 0; i < list->n; i++) {
        buffer_put_u64(out, list->directories[i]);
    }
    if (list->n_survivors > 0) {
        buffer_put_u64(out, 0);
    }
    for (unsigned i = 0; i < list->n_survivors; i++) {
        buffer_put_u64(out, list->survivors[i]);
    }
}

/* Reads up to a zero or to the end, and returns whether it found a zero. */
static bool read_directories(struct reader *reader, uint64_t directories[FENCES_MAX], unsigned *n) {
    *n = 0;
    while (!reader->failed && reader->rest.size > 0) {
        uint64_t directory = reader_u64(reader);
        if (directory == 0) {
            return true;
        }
        if (*n == FENCES_MAX) {
            reader->failed = true;
        } else {
            directories[(*n)++] = directory;
        }
    }
    return false;
}

bool fence_list_decode(struct slice bytes, struct fence_list *list) {
    struct reader reader = reader_make(bytes);
    list->cluster_id = reader_u64(&reader);
    list->is_unrestored = reader_u8(&reader) != 0;
    bool has_survivors = read_directories(&reader, list->directories, &list->n);
    return !read_directories(&reader, list->survivors, &list->n_survivors) &&
           reader_done(&reader) && has_survivors == (list->n_survivors > 0);
}

struct fences *fences_new(const struct local_node *local, struct shards *shards,
                          struct registry *registry) {
    struct fences *fences = mem_zalloc(1, sizeof *fences);
    fences->local = local;
    fences->shards = shards;
    fences->registry = registry;
    return fences;
}

const struct fence_list *fences_list(const struct fences *fences) {
    return &fences->list;
}

/* The list of another cluster is left over from before `invoke-kvd recover`. A node with an empty
 * data directory may learn its cluster ID only after the list, which its peers do not repeat. */
static bool may_be_own_cluster(const struct fences *fences, uint64_t cluster_id) {
    uint64_t own = fences->local->identity.cluster_id;
    return cluster_id != 0 && (own == 0 || own == cluster_id);
}

static void clear(struct fences *fences) {
    fences->list = (struct fence_list){0};
    fences->n_confirmed = 0;
}

static void merge(struct fences *fences, const struct fence_list *more) {
    struct fence_list *list = &fences->list;
    if (!may_be_own_cluster(fences, more->cluster_id)) {
        return;
    }
    if (list->cluster_id != more->cluster_id) {
        clear(fences);
    }
    unsigned before = list->n + list->n_survivors + list->is_unrestored;
    list->cluster_id = more->cluster_id;
    list->is_unrestored |= more->is_unrestored;
    for (unsigned i = 0; i < more->n; i++) {
        (void)fence_list_add(list, more->directories[i]); /* A recovery checks the limit. */
    }
    for (unsigned i = 0; i < more->n_survivors; i++) {
        fence_list_add_survivor(list, more->survivors[i]);
    }
    if (list->n + list->n_survivors + list->is_unrestored != before) {
        fences->is_dirty = true;
        fences->tried_ms = 0;
    }
}

enum error_code fences_load(struct fences *fences, struct error *error) {
    const struct local_node *local = fences->local;
    const char *dir = local->config->data_dir;
    struct buffer bytes = {0};
    struct reader body;
    bool found = false;
    enum error_code code = whole_file_load(dir, file_name, magic, &bytes, &body, &found, error);
    if (code == ERROR_NONE && found) {
        struct fence_list stored;
        if (fence_list_decode(body.rest, &stored)) {
            merge(fences, &stored);
        } else {
            code = whole_file_malformed(dir, file_name, error);
        }
    }
    buffer_free(&bytes);
    if (code == ERROR_NONE &&
        !fences_admit(fences, local->id, local->identity.incarnation, error)) {
        code = error->code;
    }
    return code;
}

bool fences_admit(const struct fences *fences, uint64_t node, uint64_t directory,
                  struct error *error) {
    char name[DIRECTORY_TEXT_SIZE];
    if (!fence_list_has(&fences->list, directory)) {
        return true;
    }
    snprintf(name, sizeof name, "%016" PRIx64, directory);
    (void)REFUSE(error, REASON_DIRECTORY_FENCED, .node = node, .name = name);
    return false;
}

static void save(struct fences *fences) {
    struct buffer bytes = {0};
    struct error error = {0};
    whole_file_begin(&bytes, magic);
    fence_list_encode(&fences->list, &bytes);
    fences->is_dirty = whole_file_replace(fences->local->config->data_dir, file_name, &bytes,
                                          &error) != ERROR_NONE;
    buffer_free(&bytes);
    fences->lacks_space = fences->is_dirty && error.code == ERROR_NOSPACE;
    if (fences->is_dirty) {
        say_error("cannot save the list of fenced nodes", "reason=%s", error.message);
    }
}

static void fence_self(struct fences *fences) {
    const struct local_node *local = fences->local;
    struct error error = {0};
    fences->list.cluster_id = local->identity.cluster_id;
    (void)fence_list_add(&fences->list, local->identity.incarnation);
    (void)fences_admit(fences, local->id, local->identity.incarnation, &error);
    save(fences);
    /* A graceful shutdown would let the requests in flight commit. */
    say_error("this node is fenced; exiting", "reason=%s", error.message);
    last_words_begin();
    _Exit(EXIT_FAILURE);
}

static uint64_t member_directory(const struct fences *fences, uint64_t node) {
    return member_marks(shards_group(fences->shards, 0), node).directory;
}

/* A node that joins after a recovery receives the list before it becomes a member. */
void fences_add(struct fences *fences, const struct fence_list *more) {
    uint64_t own = fences->local->identity.incarnation;
    unsigned before = fences->list.n;
    merge(fences, more);
    if (fences->list.n > before && !may_have_survived(&fences->list, own) &&
        member_directory(fences, fences->local->id) == own) {
        fence_self(fences);
    }
}

bool fences_receive(struct fences *fences, uint64_t from, struct slice header) {
    struct fence_list more;
    if (!fence_list_decode(header, &more)) {
        return false;
    }
    fences_add(fences, &more);
    if (more.n == fences->list.n && fences->n_confirmed < FENCES_MAX &&
        !fences_allow_following(fences, from)) {
        fences->confirmed[fences->n_confirmed++] =
            registry_get(fences->registry, from)->handshake.incarnation;
    }
    return true;
}

bool fences_allow_following(const struct fences *fences, uint64_t node) {
    if (fences->list.n == 0) {
        return true;
    }
    uint64_t directory = registry_get(fences->registry, node)->handshake.incarnation;
    return may_have_survived(&fences->list, directory) ||
           contains(fences->confirmed, fences->n_confirmed, directory);
}

void fences_on_refused(struct fences *fences, const char *reason) {
    const struct identity *identity = &fences->local->identity;
    char name[DIRECTORY_TEXT_SIZE];
    snprintf(name, sizeof name, "%016" PRIx64, identity->incarnation);
    if (reason_of(reason) == REASON_DIRECTORY_FENCED && strstr(reason, name) != NULL) {
        fence_self(fences);
    }
}

void fences_send(const struct fences *fences, uint64_t to) {
    if (fences->list.cluster_id != 0) {
        struct buffer header = {0};
        struct fence_list list = fences->list;
        /* A member that joined later must not fence itself if it has failed to store the list. */
        fence_list_add_survivor(&list, member_directory(fences, to));
        fence_list_encode(&list, &header);
        registry_send(fences->registry, to, PEER_MESSAGE_FENCES, &header);
    }
}

void fences_update(struct fences *fences) {
    const struct config *config = fences->local->config;
    if (fences->dialing_since_ms == 0) {
        fences->dialing_since_ms = clock_monotonic_ms();
    }
    if (fences->list.cluster_id != 0 && !may_be_own_cluster(fences, fences->list.cluster_id)) {
        clear(fences);
    }
    if (!fences->is_dirty || !local_log_is_due(&fences->tried_ms, RETRY_MS)) {
        return;
    }
    for (unsigned i = 0; i < config->n_nodes; i++) {
        uint64_t id = config->nodes[i].id;
        if (fence_list_has(&fences->list,
                           registry_get(fences->registry, id)->handshake.incarnation)) {
            peers_reconnect(registry_peers(fences->registry), id);
        } else if (id != config->node_id) {
            fences_send(fences, id);
        }
    }
    save(fences);
}

bool fences_are_enforced(const struct fences *fences) {
    return !fences->is_dirty;
}

bool fences_lack_space(const struct fences *fences) {
    return fences->lacks_space;
}

bool fences_allow_leading(const struct fences *fences) {
    const struct local_node *local = fences->local;
    if (local->is_closing || fences->dialing_since_ms == 0) {
        return false;
    }
    return clock_monotonic_ms() >=
               fences->dialing_since_ms + ANSWER_TIMEOUTS * local->config->election_ms ||
           peers_have_all_answered(registry_peers(fences->registry));
}
