#include "client/src/order.h"

#include <string.h>

#include "client/src/footprint.h"
#include "client/src/once.h"
#include "client/src/project.h"
#include "protocol/health/reason.h"

enum {
    PROBE_INTERVAL_MS = 10000,
    /* A session keeps 2 MiB of the results of logged reads. Beyond that, a read fails if its reply
     * is lost and a later write has changed its result. */
    LOGGED_READ_BYTES_MAX = 1024 * 1024,
    /* That limit applies to each round trip, so a backlog on a slow link would time out. A read
     * that has waited this long accepts the risk, up to a limit that spares other writes. */
    LATE_READ_MS = 100,
    LATE_READ_BYTES_MAX = 16 * 1024 * 1024,
    READ_BYTES_FIRST = 32 * 1024,
    READ_BYTES_MIN = 256,
    COMPARED_REQUESTS_MAX = 256,
    KEPT_BUCKETS_MAX = 256
};

static struct handle_order *handle_of(const struct request *request) {
    return &request->project->order;
}

static void wake(struct request *request) {
    if (request->order.is_held && request->state != REQUEST_COMPLETED) {
        request_wait(request, &request->client->to_route);
        request->client->order.has_woken = true;
    }
}

static void wake_waiters(struct request *request) {
    if (!list_empty(&request->order.waiters)) {
        list_splice_tail(&request->client->to_route, &request->order.waiters);
        request->client->order.has_woken = true;
    }
}

static void set_held(struct request *request, bool is_held) {
    if (request->order.is_held) {
        request->order.progress_ms = handle_of(request)->progress_ms;
    }
    handle_of(request)->n_held -= request->order.is_held;
    handle_of(request)->n_held += is_held;
    request->order.is_held = is_held;
    request->order.was_held |= is_held;
}

/* --- whether the cluster supports AFTER ------------------------------------------------------- */

static void set_support(ikv_client *client, enum order_support support) {
    client->order.next_probe_ms = client->now_ms + PROBE_INTERVAL_MS;
    if (client->order.support != support) {
        client->order.support = support;
        LIST_EACH(struct request, request, &client->active_requests, active_link) {
            wake(request);
        }
    }
}

/* Any other refusal may concern only the handle that has asked, and must not end the order of all.
 * Releases before level 8 take ORDERED for a session without a command. */
static bool denies_support(const char *text) {
    enum reason_code reason = reason_of(text);
    return reason == REASON_LEVEL_REQUIRED || reason == REASON_UNKNOWN_COMMAND ||
           strstr(text, "wrong number of arguments") != NULL;
}

/* order_note_progress() handles a success. */
static void on_probe_reply(void *data, ikv_reply *reply) {
    struct ikv_project *project = data;
    project->order.is_probing = false;
    if (ikv_reply_error(reply) == IKV_ERR_REFUSED && denies_support(ikv_reply_message(reply))) {
        set_support(project->client, ORDER_UNSUPPORTED);
    }
    project_unref(project);
}

static bool is_probe(const struct request *request) {
    static const char body[] = "$4\r\nONCE\r\n$7\r\nORDERED\r\n";
    return request->body_size == strlen(body) &&
           slice_equal_nocase(slice_make(request->body, request->body_size), body);
}

/* Each handle asks for itself, because another project's question may be delayed or denied. */
static void probe(struct ikv_project *project) {
    ikv_client *client = project->client;
    ikv_bytes argv[] = {ikv_text("ONCE"), ikv_text("ORDERED")};
    if (client->order.support == ORDER_SUPPORTED || project->order.is_probing || client->stopping) {
        return;
    }
    struct request *request = request_new(project, 2, argv);
    if (request != NULL) {
        request->retry_safe = true;
        request->to_leader = true;
        project->order.is_probing = true;
        project_ref(project);
        request_submit_internal(client, request, client->options.timeout_ms, on_probe_reply,
                                project);
    }
}

/* --- the queues of the keys ------------------------------------------------------------------- */

/* Keys with equal hashes share a queue, which costs only time. The handle's address varies the
 * buckets, so that a tenant cannot choose keys that share one. */
static uint64_t hash_of(const struct handle_order *handle, struct slice key) {
    uint64_t hash = (hash_bytes(key) ^ (uintptr_t)handle) * UINT64_C(0x9e3779b97f4a7c15);
    return hash ^ hash >> 32;
}

/* The reads before a new write must now join the pipeline, or the write would wait for them. */
static void wake_reads_before(const struct claim *write) {
    const struct claim *first = write;
    while (first->previous != NULL && !first->previous->request->order.is_exclusive &&
           first->previous->request->order.is_held) {
        first = first->previous;
    }
    for (; first != write; first = first->next) {
        first->request->order.has_later_write = true;
        wake(first->request);
    }
}

static void link_claim(struct request *request, struct claim *claim) {
    struct handle_order *handle = handle_of(request);
    uint64_t hash = hash_of(handle, claim->key);
    struct claim *last = HASH_FIND(struct claim, &handle->last_claims, node, hash);
    if (last != NULL && last->request == request) {
        return;
    }
    if (last != NULL) {
        hash_table_remove(&handle->last_claims, &last->node);
        last->next = claim;
        claim->write = last->request->order.is_exclusive ? last : last->write;
    }
    claim->request = request;
    claim->previous = last;
    hash_table_insert(&handle->last_claims, &claim->node, hash);
    if (last != NULL && request->order.is_exclusive &&
        request->client->order.support != ORDER_UNSUPPORTED) {
        wake_reads_before(claim);
    }
}

static void unlink_claim(struct handle_order *handle, struct claim *claim) {
    for (struct claim *at = claim->next; at != NULL && at->write == claim; at = at->next) {
        at->write = claim->write;
    }
    if (claim->previous != NULL) {
        claim->previous->next = claim->next;
    }
    if (claim->next != NULL) {
        claim->next->previous = claim->previous;
        return;
    }
    hash_table_remove(&handle->last_claims, &claim->node);
    if (claim->previous != NULL) {
        hash_table_insert(&handle->last_claims, &claim->previous->node, claim->node.hash);
    }
}

/* An eventual read may miss even the writes that have completed, so it has no order to keep. */
static bool takes_part(const struct request *request) {
    const struct ikv_project *project = request->project;
    return project != NULL && project->keeps_order && !request->is_internal && !request->control &&
           !request->wants_topology && (request->is_write || project->level != IKV_EVENTUAL) &&
           request->client->options.exactly_once != 0;
}

bool order_add(struct request *request) {
    struct order_entry *entry = &request->order;
    if (!takes_part(request)) {
        return true;
    }
    if (!footprint_read(request)) {
        return false;
    }
    struct handle_order *handle = handle_of(request);
    entry->position = ++handle->counter;
    entry->added_ms = request->client->now_ms;
    entry->is_exclusive = !request->retry_safe;
    list_init(&entry->waiters);
    list_init(&entry->link);
    list_init(&entry->clear_link);
    if (entry->scope == ORDER_KEYS || entry->scope == ORDER_ALL_KEYS) {
        list_push(&handle->requests, &entry->link);
    }
    if (entry->scope == ORDER_ALL_KEYS) {
        list_push(&handle->clears, &entry->clear_link);
    }
    for (uint32_t i = 0; i < entry->n_claims; i++) {
        link_claim(request, &entry->claims[i]);
    }
    return true;
}

/* --- reads that go through the log ------------------------------------------------------------ */

static void set_logged(struct request *request, bool is_logged) {
    handle_of(request)->n_logged_reads += is_logged ? 1 : SIZE_MAX;
    request->order.is_logged_read = is_logged;
    request->order.is_exclusive = true; /* Later requests may already rely on that. */
    request->order.may_be_numbered = false;
    request->order.n_settled = 0;
    request->is_write = is_logged;
    request->wants_idempotency = is_logged;
    request->retry_safe = !is_logged;
}

static size_t read_bytes_of(const struct handle_order *handle) {
    return handle->read_bytes != 0 ? handle->read_bytes : READ_BYTES_FIRST;
}

static bool should_be_logged(const struct request *request) {
    const struct handle_order *handle = handle_of(request);
    bool is_late = request->client->now_ms >= request->order.added_ms + LATE_READ_MS;
    size_t max_bytes = is_late ? LATE_READ_BYTES_MAX : LOGGED_READ_BYTES_MAX;
    return request->order.has_later_write && request->order.may_be_numbered &&
           !request->order.is_exclusive && request->order.attempt == 0 &&
           handle->n_logged_reads < max_bytes / read_bytes_of(handle);
}

static size_t size_of(const ikv_value *value) {
    size_t size = sizeof(uint64_t) + (value->type != IKV_ARRAY ? value->size : 0);
    for (size_t i = 0; value->type == IKV_ARRAY && i < value->size; i++) {
        size += size_of(&value->elements[i]);
    }
    return size;
}

/* The estimate rises at once and falls gradually. */
static void note_read_size(struct handle_order *handle, const ikv_value *value) {
    size_t size = READ_BYTES_MIN + size_of(value);
    size_t decayed = read_bytes_of(handle) - read_bytes_of(handle) / 8;
    handle->read_bytes = size > decayed ? size : decayed;
}

/* --- what a request waits for ----------------------------------------------------------------- */

static struct request *earlier_clear(const struct request *request) {
    const struct list_node *clears = &handle_of(request)->clears;
    uint64_t position = request->order.position;
    if (list_empty(clears) ||
        LIST_ENTRY(clears->next, struct request, order.clear_link)->order.position >= position) {
        return NULL;
    }
    const struct list_node *at = clears->prev;
    while (LIST_ENTRY(at, struct request, order.clear_link)->order.position >= position) {
        at = at->prev;
    }
    return LIST_ENTRY(at, struct request, order.clear_link);
}

static bool writes_under(const struct request *request, struct slice prefix) {
    /* A request that has failed may have lost its body. */
    if (!request->order.is_exclusive || request->state == REQUEST_COMPLETED) {
        return false;
    }
    for (uint32_t i = 0; i < request->order.n_claims; i++) {
        struct slice key = request->order.claims[i].key;
        if (key.size >= prefix.size && slice_equal(slice_make(key.data, prefix.size), prefix)) {
            return true;
        }
    }
    return false;
}

/* Many scans behind many writes would take quadratic time, so a scan compares its prefix only with
 * the latest requests, and waits for any write before those. */
static struct request *last_write_under_prefix(const struct request *scan) {
    const struct list_node *requests = &handle_of(scan)->requests;
    struct slice prefix = scan->order.first_claim.key;
    unsigned n_compared = 0;
    for (const struct list_node *at = requests->prev; at != requests; at = at->prev) {
        struct request *other = LIST_ENTRY(at, struct request, order.link);
        if (other->order.position < scan->order.position &&
            (n_compared++ < COMPARED_REQUESTS_MAX ? writes_under(other, prefix)
                                                  : other->order.is_exclusive)) {
            return other;
        }
    }
    return NULL;
}

static struct request *predecessor_of(const struct claim *claim, bool is_exclusive) {
    const struct claim *other = is_exclusive ? claim->previous : claim->write;
    while (other != NULL && other->request->order.delays_no_write) {
        other = other->previous;
    }
    return other != NULL ? other->request : NULL;
}

/* After a failed attempt, the request can succeed only if its predecessor has had a new one. A
 * large write does not follow a small one, because it would delay the other keys in that lane. */
static bool may_follow(const struct request *request, const struct request *predecessor) {
    return predecessor->order.is_underway && predecessor->state != REQUEST_COMPLETED &&
           predecessor->order.attempt > request->order.attempt && predecessor->once != NULL &&
           predecessor->wants_idempotency &&
           (request->body_size < REQUEST_BULK_SIZE || predecessor->purpose != PURPOSE_WRITE);
}

/* Returns the predecessor that a request cannot name, or NULL. Sets *has_predecessor. */
static struct request *find_blocker(struct request *request, bool is_exclusive, bool may_name,
                                    bool *has_predecessor) {
    struct order_entry *entry = &request->order;
    struct request *named[LIMIT_ONCE_PREDECESSORS];
    unsigned n_named = 0;
    *has_predecessor = false;
    for (uint32_t i = entry->n_settled; i < entry->n_claims; i++) {
        struct request *other = predecessor_of(&entry->claims[i], is_exclusive);
        if (other == NULL) {
            entry->n_settled += entry->n_settled == i;
            continue;
        }
        *has_predecessor = true;
        unsigned at = 0;
        while (at < n_named && named[at] != other) {
            at++;
        }
        if (!may_name || at == LIMIT_ONCE_PREDECESSORS || !may_follow(request, other)) {
            return other;
        }
        named[at] = other;
        n_named += at == n_named;
    }
    return NULL;
}

static struct request *blocker_of_keys(struct request *request) {
    struct order_entry *entry = &request->order;
    bool is_supported = request->client->order.support == ORDER_SUPPORTED;
    bool has_predecessor;
    if (is_supported && should_be_logged(request) &&
        find_blocker(request, false, false, &has_predecessor) != NULL) {
        entry->n_settled = 0;
        struct request *blocker = find_blocker(request, true, true, &has_predecessor);
        if (blocker == NULL) {
            set_logged(request, true);
        }
        return blocker;
    }
    bool is_script = entry->may_be_numbered && entry->is_exclusive;
    bool may_name = is_supported && (request->wants_idempotency || is_script);
    struct request *blocker =
        find_blocker(request, entry->is_exclusive, may_name, &has_predecessor);
    if (blocker == NULL && is_script && is_supported && (has_predecessor || entry->was_held)) {
        request->wants_idempotency = entry->is_numbered_script = true;
    }
    /* A retried read that no longer follows a write should not depend on what writes need. */
    if (entry->is_logged_read && !has_predecessor && !request->maybe_applied) {
        set_logged(request, false);
    }
    return blocker;
}

static struct request *blocker_of(struct request *request) {
    const struct order_entry *entry = &request->order;
    if (entry->scope == ORDER_ALL_KEYS) {
        return entry->link.prev != &handle_of(request)->requests
                   ? LIST_ENTRY(entry->link.prev, struct request, order.link)
                   : NULL;
    }
    struct request *clear = earlier_clear(request);
    return clear != NULL                  ? clear
           : entry->scope == ORDER_PREFIX ? last_write_under_prefix(request)
                                          : blocker_of_keys(request);
}

static bool is_unsupported(const ikv_client *client) {
    return client->order.support == ORDER_UNSUPPORTED || client->once_unsupported;
}

/* The requests that waited for the answer to the probe are in `to_route`, and must stay ahead. */
static bool holds_without_support(struct request *request) {
    ikv_client *client = request->client;
    struct order_entry *entry = &request->order;
    if (client->order.support != ORDER_UNSUPPORTED) {
        set_support(client, ORDER_UNSUPPORTED);
    }
    if (!entry->is_held && handle_of(request)->n_held > 0) {
        request_wait(request, &client->to_route);
        return true;
    }
    set_held(request, false);
    return false;
}

bool order_holds(struct request *request) {
    if (request->order.scope == ORDER_NONE) {
        return false;
    }
    request->order.is_underway = false;
    /* The level may have been raised, so the next conflict waits for a new answer. */
    struct client_order *order = &request->client->order;
    if (order->support == ORDER_UNSUPPORTED && !request->client->once_unsupported &&
        request->client->now_ms >= order->next_probe_ms) {
        order->support = ORDER_UNKNOWN;
    }
    if (is_unsupported(request->client)) {
        return holds_without_support(request);
    }
    struct request *blocker = blocker_of(request);
    set_held(request, blocker != NULL);
    if (blocker == NULL) {
        return false;
    }
    request_wait(request, &blocker->order.waiters);
    probe(request->project);
    return true;
}

/* --- attempts --------------------------------------------------------------------------------- */

static bool is_named_before(const struct order_entry *entry, const uint64_t *numbers,
                            uint64_t sequence) {
    for (uint32_t i = 0; i < entry->n_after; i++) {
        if (numbers[i] == sequence) {
            return true;
        }
    }
    return false;
}

/* Returns a predecessor that the request's session cannot refer to, or NULL. The numbers must
 * ascend: if a predecessor is given up, DONE then cannot pass it before its own predecessors. */
static struct request *name_predecessors(struct request *request) {
    struct order_entry *entry = &request->order;
    uint64_t numbers[LIMIT_ONCE_PREDECESSORS];
    for (uint32_t i = entry->n_settled; i < entry->n_claims; i++) {
        struct claim *claim = &entry->claims[i];
        struct request *other = predecessor_of(claim, true);
        if (other == NULL) {
            continue;
        }
        if (other->once != request->once || other->sequence >= request->sequence) {
            return other;
        }
        if (!is_named_before(entry, numbers, other->sequence)) {
            claim->after = numbers[entry->n_after++] = other->sequence;
            other->order.is_named = true;
            entry->is_bulk |= other->purpose == PURPOSE_BULK;
        }
    }
    return NULL;
}

bool order_start_attempt(struct request *request) {
    struct order_entry *entry = &request->order;
    if (entry->scope == ORDER_NONE) {
        return true;
    }
    for (uint32_t i = 0; entry->n_after > 0; i++) {
        entry->n_after -= entry->claims[i].after != 0;
        entry->claims[i].after = 0;
    }
    entry->is_bulk = false;
    bool names = entry->scope == ORDER_KEYS && request->wants_idempotency &&
                 !is_unsupported(request->client);
    struct request *blocker = names ? name_predecessors(request) : NULL;
    if (blocker != NULL) {
        if (entry->attempt == 0) {
            once_release(request); /* An unused number would only hold back DONE. */
        }
        set_held(request, true);
        request_wait(request, &blocker->order.waiters);
        return false;
    }
    entry->attempt = ++handle_of(request)->counter;
    entry->is_underway = true;
    wake_waiters(request);
    return true;
}

bool order_recover(struct request *request, const char *text, bool is_access_error) {
    struct order_entry *entry = &request->order;
    bool has_named = entry->n_after > 0 || entry->is_logged_read || entry->is_numbered_script;
    if (entry->scope == ORDER_NONE || !has_named) {
        return false;
    }
    enum reason_code reason = reason_of(text);
    bool is_first_effect = entry->is_logged_read && !request->maybe_applied;
    if (reason == REASON_LEVEL_REQUIRED && request->client->order.support == ORDER_SUPPORTED) {
        /* The error may concern AFTER or the command itself. The probe tells which. */
        set_support(request->client, ORDER_UNKNOWN);
    } else if (reason != REASON_OUT_OF_ORDER && reason != REASON_LEVEL_REQUIRED &&
               !(is_access_error && is_first_effect)) {
        return false;
    }
    if (reason != REASON_OUT_OF_ORDER && entry->is_logged_read) {
        set_logged(request, false); /* It keeps its number, which later requests may have named. */
    }
    if (reason == REASON_LEVEL_REQUIRED) {
        entry->is_numbered_script = false; /* The next attempt must be able to omit AFTER. */
    }
    entry->is_underway = false;
    request_wait(request, &request->client->to_route);
    return true;
}

/* --- deadlines -------------------------------------------------------------------------------- */

/* Reads do not wait for each other, unless a write lies between them. */
static bool follows_another(const struct order_entry *entry) {
    for (uint32_t i = 0; i < entry->n_claims; i++) {
        const struct claim *claim = &entry->claims[i];
        if (claim->request != NULL && predecessor_of(claim, entry->is_exclusive) != NULL) {
            return true;
        }
    }
    return entry->is_held;
}

void order_note_progress(struct request *request) {
    const struct order_entry *entry = &request->order;
    if (entry->scope == ORDER_NONE) {
        /* An application that has asked relies on the answer at once, so its probes count too. */
        if (is_probe(request)) {
            set_support(request->client, ORDER_SUPPORTED);
        }
        return;
    }
    uint64_t now_ms = request->client->now_ms;
    if (!list_empty(&entry->waiters)) {
        handle_of(request)->progress_ms = now_ms;
    }
    for (uint32_t i = 0; i < entry->n_claims; i++) {
        for (const struct claim *at = entry->claims[i].next; at != NULL; at = at->next) {
            struct order_entry *next = &at->request->order;
            if (entry->is_exclusive || next->is_exclusive) {
                next->progress_ms = handle_of(request)->progress_ms = now_ms;
            }
            /* As in predecessor_of(), a write looks past the reads that do not delay it. */
            if (entry->delays_no_write || !next->delays_no_write) {
                break;
            }
        }
    }
}

/* Progress is tracked for the whole handle. While other keys make some, the requests on a stuck key
 * would otherwise take one timeout each. */
static void stall_successors(const struct order_entry *entry) {
    for (uint32_t i = 0; i < entry->n_claims; i++) {
        const struct claim *at = entry->claims[i].next;
        for (; at != NULL && !at->request->order.is_stalled; at = at->next) {
            at->request->order.is_stalled = true;
        }
    }
}

/* The first request of a chain gains no more time, so a chain that is stuck still times out. */
bool order_extend_deadline(struct request *request) {
    const ikv_client *client = request->client;
    const struct order_entry *entry = &request->order;
    if (entry->scope == ORDER_NONE || !request->has_default_timeout || is_unsupported(client)) {
        return false;
    }
    uint64_t since_ms =
        follows_another(entry) ? handle_of(request)->progress_ms : entry->progress_ms;
    if (entry->is_stalled || since_ms == 0 ||
        since_ms + client->options.timeout_ms <= client->now_ms) {
        /* No successor waits for such a read, so it only passes on an earlier write's stall. */
        if (entry->is_stalled || !entry->delays_no_write) {
            stall_successors(entry);
        }
        return false;
    }
    request->deadline_ms = since_ms + client->options.timeout_ms;
    return true;
}

/* --- completion ------------------------------------------------------------------------------- */

void order_remove(struct request *request) {
    struct order_entry *entry = &request->order;
    if (entry->scope == ORDER_NONE) {
        return;
    }
    struct handle_order *handle = handle_of(request);
    bool is_read = entry->is_logged_read || (!entry->is_exclusive && !entry->delays_no_write);
    if (is_read && entry->has_later_write && request->reply.error == IKV_OK) {
        note_read_size(handle, ikv_reply_value(&request->reply));
    }
    if (entry->is_logged_read && request->reply.error == IKV_ERR_UNKNOWN_OUTCOME) {
        int error = request->client->stopping ? IKV_ERR_CLOSED : IKV_ERR_TIMEOUT;
        reply_set_error(&request->reply, error, "the read was not answered");
    }
    handle->n_logged_reads -= entry->is_logged_read;
    set_held(request, false);
    for (uint32_t i = 0; i < entry->n_claims; i++) {
        if (entry->claims[i].request != NULL) {
            unlink_claim(handle, &entry->claims[i]);
        }
    }
    if (handle->last_claims.count == 0 && handle->last_claims.mask >= KEPT_BUCKETS_MAX) {
        hash_table_free(&handle->last_claims);
    }
    list_remove(&entry->link);
    list_remove(&entry->clear_link);
    wake_waiters(request);
    footprint_free(request);
}
