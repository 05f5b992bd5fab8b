#include "node/cluster/state/fences.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/mem.h"
#include "node/process/logging.h"
#include "node/router/forward.h"
#include "os/clock.h"
#include "os/whole_file.h"
#include "protocol/reason.h"

enum {
    ANSWER_TIMEOUTS = 4, /* election timeouts for which a starting node waits for silent peers */
    RETRY_MS = 1000,
    DIRECTORY_TEXT_SIZE = 17
};

static const char file_name[] = "fences";
static const char magic[] = "IKVFENCE";

struct fences {
    const struct local_node *local;
    struct registry *registry;
    struct fence_list list;
    bool is_dirty;
    uint64_t tried_ms;
    uint64_t dialing_since_ms; /* Opening the shards may take long, and does not count. */
};

bool fence_list_has(const struct fence_list *list, uint64_t directory) {
    for (unsigned i = 0; i < list->n; i++) {
        if (list->directories[i] == directory) {
            return true;
        }
    }
    return false;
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
}

bool fence_list_decode(struct slice bytes, struct fence_list *list) {
    struct reader reader = reader_make(bytes);
    list->cluster_id = reader_u64(&reader);
    list->is_unrestored = reader_u8(&reader) != 0;
    list->n = 0;
    while (!reader.failed && reader.rest.size > 0 && list->n < FENCES_MAX) {
        list->directories[list->n++] = reader_u64(&reader);
    }
    return reader_done(&reader) && !fence_list_has(list, 0);
}

struct fences *fences_new(const struct local_node *local, struct registry *registry) {
    struct fences *fences = mem_zalloc(1, sizeof *fences);
    fences->local = local;
    fences->registry = registry;
    return fences;
}

const struct fence_list *fences_list(const struct fences *fences) {
    return &fences->list;
}

/* The list of another cluster is left over from before `invoke-kvd recover`. */
void fences_add(struct fences *fences, const struct fence_list *more) {
    struct fence_list *list = &fences->list;
    unsigned before = list->n + list->is_unrestored;
    if (more->cluster_id == 0 || more->cluster_id != fences->local->identity.cluster_id) {
        return;
    }
    list->cluster_id = more->cluster_id;
    list->is_unrestored |= more->is_unrestored;
    for (unsigned i = 0; i < more->n; i++) {
        (void)fence_list_add(list, more->directories[i]); /* A recovery checks the limit. */
    }
    if (list->n + list->is_unrestored != before) {
        fences->is_dirty = true;
        fences->tried_ms = 0;
    }
}

bool fences_receive(struct fences *fences, struct slice header) {
    struct fence_list more;
    if (!fence_list_decode(header, &more)) {
        return false;
    }
    fences_add(fences, &more);
    return true;
}

enum error_code fences_load(struct fences *fences, struct error *error) {
    const struct local_node *local = fences->local;
    const char *dir = local->config->data_dir;
    struct buffer bytes = {0};
    struct reader body;
    bool found = false;
    enum error_code code = whole_file_load(dir, file_name, magic, &bytes, &body, &found, error);
    if (code == ERROR_NONE && found && !fences_receive(fences, body.rest)) {
        code = whole_file_malformed(dir, file_name, error);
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
    if (fences->is_dirty) {
        say_error("cannot save the list of fenced nodes", "reason=%s", error.message);
    }
}

void fences_on_refused(struct fences *fences, const char *reason) {
    const struct identity *identity = &fences->local->identity;
    char name[DIRECTORY_TEXT_SIZE];
    snprintf(name, sizeof name, "%016" PRIx64, identity->incarnation);
    if (reason_of(reason) == REASON_DIRECTORY_FENCED && strstr(reason, name) != NULL) {
        fences_add(fences, &(struct fence_list){.cluster_id = identity->cluster_id,
                                                .n = 1,
                                                .directories = {identity->incarnation}});
        save(fences);
        /* A graceful shutdown would let the requests in flight commit. */
        say_error("this node is fenced; exiting", "reason=%s", reason);
        _Exit(EXIT_FAILURE);
    }
}

void fences_send(const struct fences *fences, uint64_t to) {
    if (fences->list.cluster_id != 0) {
        struct buffer header = {0};
        fence_list_encode(&fences->list, &header);
        registry_send(fences->registry, to, PEER_MESSAGE_FENCES, &header);
    }
}

void fences_update(struct fences *fences) {
    const struct config *config = fences->local->config;
    if (fences->dialing_since_ms == 0) {
        fences->dialing_since_ms = clock_monotonic_ms();
    }
    if (!fences->is_dirty || !local_is_due(&fences->tried_ms, RETRY_MS)) {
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

bool fences_allow_leading(const struct fences *fences) {
    const struct local_node *local = fences->local;
    if (local->is_closing || fences->dialing_since_ms == 0) {
        return false;
    }
    return clock_monotonic_ms() >=
               fences->dialing_since_ms + ANSWER_TIMEOUTS * local->config->election_ms ||
           peers_have_all_answered(registry_peers(fences->registry));
}
