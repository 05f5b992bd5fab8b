#include "node/sessions/tracking/invalidator.h"

#include "base/mem.h"
#include "node/sessions/call.h"
#include "node/sessions/observe/meters.h"
#include "node/sessions/pubsub/subscriptions.h"
#include "node/sessions/state/memory.h"

/* More than one, so that a table shrinks when its project's share of memory does. */
enum { EVICTIONS_PER_KEY = 2 };

struct request {
    struct list_node link;
    struct footprint footprint;
    enum change_proof proof;
    uint64_t feed_index; /* at submission */
};

struct prefix {
    struct trie_member member;
    struct feed_interest interest;
    uint64_t project_key; /* the project charged in host->projects, or 0 */
};

/* ---- prefixes ---- */

static void charge_prefix(struct session *session, const struct prefix *prefix, int sign) {
    int64_t bytes = (int64_t)(sizeof *prefix + 2 * trie_cost(prefix->member.node->name.size));
    session_memory_charge(session, prefix->project_key, MEMORY_SUBSCRIPTIONS, sign * bytes);
}

void invalidator_add_prefix(struct invalidator *invalidator, struct slice name) {
    if (trie_find(&invalidator->prefixes, name) == NULL) {
        struct prefix *prefix = mem_zalloc(1, sizeof *prefix);
        prefix->project_key = invalidator->session->usage.project_key;
        trie_add(&invalidator->prefixes, name, &prefix->member);
        charge_prefix(invalidator->session, prefix, 1);
    }
}

void invalidator_follow_prefixes(struct invalidator *invalidator) {
    for (const struct trie_node *node = trie_first(&invalidator->prefixes); node != NULL;
         node = trie_next(node)) {
        struct prefix *prefix = TRIE_OWNER(node, struct prefix, member);
        feed_interest_add(invalidator->keys.reader, &prefix->interest,
                          (struct feed_topic){FEED_KEYS, node->name}, true);
    }
}

static bool broadcasts(const struct invalidator *invalidator) {
    return invalidator->prefixes.n_names > 0;
}

static bool has_prefix(const struct invalidator *invalidator, struct slice name) {
    return trie_longest_prefix(&invalidator->prefixes, name) != NULL;
}

static bool is_cacheable(const struct invalidator *invalidator, struct slice name) {
    return !broadcasts(invalidator) || has_prefix(invalidator, name);
}

/* ---- pushes ---- */

static bool has_room(const struct invalidator *invalidator) {
    return invalidator->redirect != NULL ? redirect_has_room(invalidator->redirect)
                                         : subscriptions_may_push(invalidator->session);
}

static void push(struct invalidator *invalidator, const struct slice *name) {
    if (invalidator->redirect != NULL) {
        redirect_push(invalidator->redirect, name);
    } else {
        session_push_invalidation(invalidator->session, name);
    }
    invalidator->is_flushed = name == NULL;
}

/* `key` is the name's entry, or NULL. */
static void invalidate(struct invalidator *invalidator, struct slice name,
                       struct tracked_key *key) {
    push(invalidator, &name);
    if (key != NULL) {
        key->cached_index = 0;
    }
}

bool invalidator_is_needed(const struct invalidator *invalidator) {
    return broadcasts(invalidator) || key_table_oldest(&invalidator->keys) != NULL;
}

/* Repetitions must not pile up for a client that does not read. A redirection merges them itself.
 */
static void push_everything(struct invalidator *invalidator) {
    if (!invalidator->is_flushed || invalidator->redirect != NULL ||
        invalidator->session->replies.unsent < SUBSCRIPTIONS_UNSENT_BYTES) {
        push(invalidator, NULL);
    }
}

bool invalidator_is_due(const struct invalidator *invalidator) {
    return key_table_first_abandoned(&invalidator->keys) != NULL && has_room(invalidator);
}

void invalidator_resume(struct invalidator *invalidator) {
    while (invalidator_is_due(invalidator)) {
        struct tracked_key *key = key_table_first_abandoned(&invalidator->keys);
        if (key->cached_index != 0) {
            invalidate(invalidator, tracked_key_name(key), key);
        }
        key_table_retire(&invalidator->keys, key);
    }
}

void invalidator_flush(struct invalidator *invalidator) {
    key_table_abandon_all(&invalidator->keys);
    invalidator_resume(invalidator);
    if (broadcasts(invalidator) || key_table_first_abandoned(&invalidator->keys) != NULL) {
        push_everything(invalidator);
    }
}

void invalidator_clear(struct invalidator *invalidator) {
    key_table_retire_all(&invalidator->keys);
    push_everything(invalidator);
}

/* Otherwise each push needs an earlier reply on the same connection, which limits their number. */
bool invalidator_accepts_events(const struct invalidator *invalidator) {
    return (!broadcasts(invalidator) && invalidator->redirect == NULL) || has_room(invalidator);
}

/* ---- changes ---- */

static void retire_if_idle(struct invalidator *invalidator, struct tracked_key *key) {
    if (key != NULL && key->cached_index == 0 && key->last_request <= invalidator->n_replied &&
        !tracked_key_has_own_writes(key)) {
        key_table_retire(&invalidator->keys, key);
    }
}

static void raise_changed_index(struct tracked_key *key, uint64_t index) {
    if (key != NULL && index > key->changed_index) {
        key->changed_index = index;
    }
}

static bool must_invalidate(const struct invalidator *invalidator, struct slice name,
                            const struct tracked_key *key, uint64_t index) {
    return (key != NULL && key->cached_index != 0 && key->cached_index < index) ||
           has_prefix(invalidator, name);
}

/* Events do not name their author, and a log entry can hold other clients' writes to the same key.
 * NOLOOP therefore suppresses one event for each own write that is proven to have caused one. */
bool invalidator_on_event(struct invalidator *invalidator, struct slice name, uint64_t index) {
    struct session *session = invalidator->session;
    struct tracked_key *key = key_table_find(&invalidator->keys, name);
    if (key != NULL && key_table_take_own_write(&invalidator->keys, key, index)) {
        retire_if_idle(invalidator, key);
        return true;
    }
    if (key != NULL && key->last_quiet_write > invalidator->n_replied &&
        !tracked_key_has_own_writes(key)) {
        invalidator->awaits_reply = true;
        return false;
    }
    if (!invalidator_accepts_events(invalidator)) {
        return false;
    }
    raise_changed_index(key, index);
    if (must_invalidate(invalidator, name, key, index)) {
        invalidate(invalidator, name, key);
        meters_add(session->host->meters, session_project(session), index, USAGE_BYTES_SENT,
                   name.size);
    }
    retire_if_idle(invalidator, key);
    return true;
}

/* ---- requests ---- */

static bool make_room(struct invalidator *invalidator) {
    struct key_table *keys = &invalidator->keys;
    key_table_collect(keys, EVICTIONS_PER_KEY);
    for (unsigned i = 0; i < EVICTIONS_PER_KEY && !key_table_has_room(keys); i++) {
        struct tracked_key *oldest = key_table_oldest(keys);
        if (oldest == NULL) {
            return false;
        }
        if (oldest->cached_index != 0) {
            invalidate(invalidator, tracked_key_name(oldest), oldest);
        }
        key_table_retire(keys, oldest);
        key_table_collect(keys, 1);
    }
    return key_table_has_room(keys);
}

static void register_keys(struct invalidator *invalidator, const struct key_list *list,
                          const struct request *request) {
    struct slice name;
    for (struct reader names = key_list_reader(list); key_list_next(&names, &name);) {
        struct tracked_key *key = key_table_find(&invalidator->keys, name);
        if (key == NULL) {
            if (!is_cacheable(invalidator, name) || !make_room(invalidator)) {
                continue;
            }
            key = key_table_add(&invalidator->keys, name);
            if (key->cached_index != 0) {
                invalidate(invalidator, name, key); /* A flush had yet to name it. */
            }
            key->changed_index = request->feed_index;
            key->first_request = invalidator->n_submitted;
        }
        key_table_touch(&invalidator->keys, key);
        key->last_request = invalidator->n_submitted;
        if (request->proof != PROOF_NONE) {
            key->last_quiet_write = invalidator->n_submitted;
        }
    }
}

void invalidator_on_request(struct invalidator *invalidator, struct footprint *footprint,
                            enum change_proof proof, uint64_t feed_index) {
    struct request *request = mem_alloc(sizeof *request);
    *request = (struct request){.footprint = *footprint, .proof = proof, .feed_index = feed_index};
    list_push(&invalidator->requests, &request->link);
    invalidator->n_submitted++;
    if (feed_index != 0) {
        register_keys(invalidator, proof != PROOF_NONE ? &footprint->written : &footprint->read,
                      request);
    }
    *footprint = (struct footprint){0};
}

/* ---- replies ---- */

/* Ignores an entry that is newer than the request, because it may belong to another project. */
static struct tracked_key *find_registered(const struct invalidator *invalidator,
                                           struct slice name) {
    struct tracked_key *key = key_table_find(&invalidator->keys, name);
    return key != NULL && key->first_request <= invalidator->n_replied ? key : NULL;
}

/* The reply shows the keys as of `index` or later. */
static void finish_reads(struct invalidator *invalidator, const struct key_list *list,
                         uint64_t index) {
    struct slice name;
    if (list->is_incomplete) {
        push_everything(
            invalidator); /* The other keys stay tracked, in case the client ignores it. */
    }
    for (struct reader names = key_list_reader(list); key_list_next(&names, &name);) {
        struct tracked_key *key = find_registered(invalidator, name);
        if (key == NULL || index < key->changed_index) {
            if (is_cacheable(invalidator, name)) {
                invalidate(invalidator, name, key);
            }
        } else if (!broadcasts(invalidator) &&
                   (key->cached_index == 0 || index < key->cached_index)) {
            key->cached_index = index;
        }
    }
}

/* A client must see its own writes even if the feed lags. */
static void finish_writes(struct invalidator *invalidator, const struct key_list *list,
                          uint64_t index, bool is_quiet) {
    struct slice name;
    if (list->is_incomplete && invalidator_is_needed(invalidator)) {
        invalidator_flush(invalidator);
    }
    for (struct reader names = key_list_reader(list); key_list_next(&names, &name);) {
        struct tracked_key *key = find_registered(invalidator, name);
        raise_changed_index(key, index);
        if (key != NULL && is_quiet) {
            key_table_add_own_write(&invalidator->keys, key, invalidator->n_replied, index);
        } else if (must_invalidate(invalidator, name, key, index)) {
            invalidate(invalidator, name, key);
        }
    }
}

static void retire_idle_keys(struct invalidator *invalidator, const struct key_list *list) {
    struct slice name;
    for (struct reader names = key_list_reader(list); key_list_next(&names, &name);) {
        retire_if_idle(invalidator, key_table_find(&invalidator->keys, name));
    }
}

static void free_request(struct request *request) {
    list_remove(&request->link);
    footprint_free(&request->footprint);
    mem_free(request);
}

void invalidator_on_reply(struct invalidator *invalidator, const struct result *result,
                          uint64_t index, uint64_t delivered_index) {
    ASSERT(!list_empty(&invalidator->requests));
    struct request *request = LIST_ENTRY(invalidator->requests.next, struct request, link);
    const struct footprint *footprint = &request->footprint;
    invalidator->n_replied++;
    invalidator->awaits_reply = false;
    invalidator->is_flushed = false;
    /* An error with an index, such as WRONGTYPE, describes the keys and may be cached too. */
    if (result->kind != RESULT_ERROR || index != 0) {
        /* Another write can follow in the same log entry, so a write's index is too high for what
         * it has read. So is that of a read-only script that the leader has run again. A stored
         * result of ONCE can be of any age. */
        bool is_too_high =
            footprint->is_write || (footprint->has_script && index > request->feed_index);
        uint64_t read_index = is_too_high ? request->feed_index : index;
        finish_reads(invalidator, &footprint->read, result->is_replay ? 0 : read_index);
        bool is_quiet = change_is_proven(request->proof, result);
        /* In broadcast mode, the client may cache what a write returns or stores, and the push for
         * a later change may have preceded this reply. */
        if (is_quiet || index > delivered_index || broadcasts(invalidator)) {
            finish_writes(invalidator, &footprint->written, index, is_quiet);
        }
    }
    retire_idle_keys(invalidator, &footprint->read);
    retire_idle_keys(invalidator, &footprint->written);
    free_request(request);
}

/* ---- lifetime ---- */

void invalidator_init(struct invalidator *invalidator, struct session *session,
                      struct feed_reader *reader) {
    *invalidator = (struct invalidator){.session = session};
    key_table_init(&invalidator->keys, session, reader);
    list_init(&invalidator->requests);
}

void invalidator_free(struct invalidator *invalidator) {
    redirect_free(invalidator->redirect);
    key_table_retire_all(&invalidator->keys);
    key_table_collect(&invalidator->keys, SIZE_MAX);
    LIST_EACH_SAFE(struct request, request, &invalidator->requests, link) {
        free_request(request);
    }
    for (const struct trie_node *node; (node = trie_first(&invalidator->prefixes)) != NULL;) {
        struct prefix *prefix = TRIE_OWNER(node, struct prefix, member);
        charge_prefix(invalidator->session, prefix, -1);
        feed_interest_remove(&prefix->interest);
        trie_remove(&invalidator->prefixes, &prefix->member);
        mem_free(prefix);
    }
}
