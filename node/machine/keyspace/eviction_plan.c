/* Chooses the keys that the leader evicts. See eviction.h. */
#include "base/threshold.h"
#include "node/machine/codec/limits.h"
#include "node/machine/keyspace/eviction_order.h"
#include "node/machine/keyspace/pages.h"

/* The unit of work is a visit to a small key. */
enum {
    EVICTION_WORK_MIN = 4096,
    EVICTION_WORK_MAX = 32768,
    WORK_PER_VICTIM = 4, /* Every replica has to delete it. */
    WORK_PER_WRITE = 16, /* This is enough for two victims, so that eviction outruns the writers. */
    WORK_PER_STEP = 128,
    BYTES_PER_WORK = 32
};

enum {
    SPARSE_DIVISOR = 16, /* A step is sparse if less than this part of its keys may be evicted. */
    SPARSE_REST_MS = 10,
    EXHAUSTED_REST_MS = 50,
    LOST_STEP_MS = 1000 /* An EVICT that has not been applied by then is planned again. */
};

/* A part of a pass, within one database. */
struct step {
    struct keyspace *keyspace;
    struct evictor *evictor;
    const struct project *database;
    uint64_t now_ms;
    uint64_t used_bytes; /* of the project, without the victims */
    uint64_t work;
    unsigned n_visited;
    unsigned n_evictable;
    unsigned n_victims;
    struct buffer victims; /* as arguments */
    struct buffer value;
    bool has_enough;
    bool ends_database;
    bool has_only_sampled;
};

/* ---- the walk ---- */

static enum error_code describe_key(struct step *step, struct lsm_iterator *iterator,
                                    struct key *key, struct error *error) {
    step->value.size = 0;
    if (key->type == KEY_STRING && !eviction_needs_value(key)) {
        return ERROR_NONE;
    }
    enum error_code code = lsm_iterator_value(iterator, &step->value, error);
    if (code != ERROR_NONE || key->type == KEY_STRING) {
        return code;
    }
    struct head head;
    if (!head_decode(key->type, buffer_slice(&step->value), &head)) {
        return collection_corruption_error(step->database, error);
    }
    key->size = head.size;
    step->work += step->value.size / BYTES_PER_WORK / WORK_PER_VICTIM;
    return ERROR_NONE;
}

static bool is_quoted_uuid(struct slice value) {
    static const char shape[] = "\"........-....-4...-....-............\"";
    bool matches = value.size == sizeof shape - 1;
    for (size_t i = 0; matches && i < value.size; i++) {
        matches = shape[i] == '.' || value.data[i] == (uint8_t)shape[i];
    }
    return matches;
}

/* In earlier releases, kv.lock() stores a bare UUID with a TTL. A cache can consist of such values
 * too, but locks are few, so each pass spares them up to a small part of the quota. */
static bool spare_unmarked_lock(struct step *step, const struct key *key) {
    enum { QUOTA_DIVISOR = 64, SPARED_BYTES_MIN = 4096 };
    uint64_t *spared = &step->evictor->pass.unmarked_lock_bytes;
    if (!eviction_needs_value(key) || !is_quoted_uuid(buffer_slice(&step->value))) {
        return false;
    }
    *spared += key_usage(key);
    return *spared <= SPARED_BYTES_MIN || *spared <= step->evictor->owner->quota / QUOTA_DIVISOR;
}

static void visit(struct step *step, const struct key *key) {
    struct eviction_pass *pass = &step->evictor->pass;
    bool has_expired = expiry_is_due(key->expires_at_ms, step->now_ms);
    buffer_assign(&pass->next_key, key->name);
    buffer_put_u8(&pass->next_key, 0);
    step->n_visited++;
    step->work += 1 + key->name.size / BYTES_PER_WORK;
    if (!has_expired && (!eviction_allows(step->database, key, buffer_slice(&step->value)) ||
                         spare_unmarked_lock(step, key))) {
        pass->kept_bytes += key_usage(key);
        return;
    }
    step->n_evictable++;
    pass->must_repeat = true;
    if (has_expired || eviction_order_visit(step->database, key)) {
        buffer_put_bytes(&step->victims, key->name);
        step->n_victims++;
        step->work += WORK_PER_VICTIM;
        step->used_bytes -= key_usage(key);
    }
}

static enum error_code visit_next(struct step *step, struct lsm_iterator *iterator,
                                  struct error *error) {
    struct internal_key place;
    struct row row;
    bool found = false;
    enum error_code code = lsm_iterator_next(iterator, &found, &place, &row, error);
    if (code != ERROR_NONE || !found) {
        step->ends_database = code == ERROR_NONE;
        return code;
    }
    struct key key = {.name = place.key,
                      .exists = true,
                      .type = row.type,
                      .size = row.size,
                      .version = row.version,
                      .expires_at_ms = row.expires_at_ms};
    keyspace_meter_work(step->keyspace, REPLAY_LOOKUP_US);
    code = describe_key(step, iterator, &key, error);
    step->has_enough = !eviction_is_needed(step->evictor->owner, step->used_bytes, key_usage(&key));
    if (code == ERROR_NONE && !step->has_enough) {
        visit(step, &key);
    }
    return code;
}

static bool writes_are_waiting(const struct evictor *evictor) {
    const struct project *owner = evictor->owner;
    return !evictor->is_exhausted &&
           project_total_bytes(owner) > owner->quota + project_overdraft_bytes(owner);
}

/* Small steps keep the latency of other projects low, so a step grows only with the writes. */
static uint64_t work_limit(const struct evictor *evictor) {
    uint64_t work = THRESHOLD(EVICTION_WORK_MIN) + WORK_PER_WRITE * evictor->n_written;
    return work < THRESHOLD(EVICTION_WORK_MAX) && !writes_are_waiting(evictor)
               ? work
               : THRESHOLD(EVICTION_WORK_MAX);
}

/* An iterator that meets many tombstones pauses, and gets further in the next step. */
static enum error_code walk(struct step *step, struct error *error) {
    struct lsm *lsm = step->keyspace->lsm;
    struct internal_key end = internal_key_of(step->database, (struct slice){0});
    struct buffer from = {0};
    uint64_t limit = work_limit(step->evictor);
    enum error_code code = ERROR_NONE;
    end.epoch++;
    buffer_assign(&from, buffer_slice(&step->evictor->pass.next_key));
    lsm_allow_pauses(lsm, true);
    struct lsm_iterator *iterator =
        lsm_iterator_range(lsm, internal_key_of(step->database, buffer_slice(&from)), end);
    while (code == ERROR_NONE && step->work < limit && !step->has_enough && !step->ends_database) {
        code = visit_next(step, iterator, error);
    }
    lsm_iterator_end(iterator);
    lsm_allow_pauses(lsm, false);
    buffer_free(&from);
    step->work = code == ERROR_BUSY ? limit : step->work;
    return code == ERROR_BUSY ? ERROR_NONE : code;
}

/* ---- passes ---- */

/* Moves the pass to the first database from `number` on that has keys and a policy. Returns NULL if
 * there is none. */
static const struct project *seek_database(struct evictor *evictor, unsigned number) {
    const struct project *each = evictor->owner;
    while (each != NULL &&
           (each->database < number || each->keys == 0 || !project_has_policy(each))) {
        each = project_next_live(each);
    }
    if (each == NULL || each->database != evictor->pass.database) {
        buffer_free(&evictor->pass.next_key);
        evictor->pass.database = each != NULL ? each->database : 0;
    }
    return each;
}

/* The size of the keys behind the walk may be out of date by the time that it resumes. */
static void dequeue(struct evictor *evictor) {
    list_remove(&evictor->link);
    evictor->pass.kept_bytes = 0;
    evictor->n_failures = 0;
}

/* Returns whether the project has become exhausted. */
static bool end_pass(struct evictor *evictor) {
    const struct project *owner = evictor->owner;
    bool is_exhausted = project_retained_bytes(owner) + evictor->pass.kept_bytes > owner->quota;
    if (evictor->is_exhausted && !evictor->pass.must_repeat) {
        dequeue(evictor);
    }
    evictor->pass.kept_bytes = 0;
    evictor->pass.unmarked_lock_bytes = 0;
    evictor->pass.must_repeat = false;
    return is_exhausted && !evictor->is_exhausted;
}

/* ---- steps ---- */

/* A search for a few evictable keys among many others must not occupy the shard. */
static uint64_t rest_ms(const struct step *step) {
    bool is_sparse = step->n_evictable * SPARSE_DIVISOR <= step->n_visited;
    if (!is_sparse || writes_are_waiting(step->evictor)) {
        return 0;
    }
    return step->evictor->is_exhausted ? EXHAUSTED_REST_MS : SPARSE_REST_MS;
}

/* A victim that is written before the entry is applied survives, unless that keeps happening. */
static void add_command(const struct step *step, bool is_exhausted, struct buffer *commands) {
    const struct evictor *evictor = step->evictor;
    struct buffer args = {0};
    buffer_put_bytes(&args, SLICE_U64(evictor->n_failures > 2 * USE_COUNT_MAX
                                          ? UINT64_MAX
                                          : step->keyspace->catalog->state.applied_index));
    buffer_put_bytes(&args, SLICE_U64(is_exhausted));
    buffer_put_bytes(&args, SLICE_U64(step->n_visited));
    buffer_put_bytes(&args, buffer_slice(&step->victims));
    const struct command evict = {
        .kind = COMMAND_EVICT,
        .project = project_name(step->database != NULL ? step->database : evictor->owner),
        .n_args = 4,
        .args = buffer_slice(&args)};
    command_put_nested(commands, &evict);
    buffer_free(&args);
}

static enum error_code run_step(struct step *step, struct buffer *commands, struct error *error) {
    struct evictor *evictor = step->evictor;
    step->database = seek_database(evictor, evictor->pass.database);
    enum error_code code = step->database != NULL ? walk(step, error) : ERROR_NONE;
    bool ends_pass =
        step->database == NULL ||
        (step->ends_database && seek_database(evictor, step->database->database + 1U) == NULL);
    bool is_urgent = writes_are_waiting(evictor);
    bool has_first_cutoff = ends_pass && eviction_order_end_pass(evictor);
    /* A long range of keys that expire late is no reason to evict them. */
    bool is_slow = is_urgent && step->n_evictable > 0 && !step->ends_database &&
                   evictor->orders[evictor->pass.database] != EVICTION_BY_TTL;
    evictor->n_failures += (ends_pass && !has_first_cutoff) || is_slow;
    bool is_exhausted = ends_pass && end_pass(evictor);
    step->has_only_sampled = has_first_cutoff && step->n_victims == 0 && !is_exhausted;
    evictor->n_written = 0;
    evictor->resume_ms = evictor->due_ms = step->now_ms + rest_ms(step);
    /* A long search is logged even without a victim, because it admits some waiting writes. */
    if (step->n_victims > 0 || is_exhausted || (is_urgent && !ends_pass)) {
        add_command(step, is_exhausted, commands);
        evictor->due_ms = step->now_ms + LOST_STEP_MS;
    }
    buffer_free(&step->victims);
    buffer_free(&step->value);
    return code;
}

static bool has_work(const struct project *owner) {
    return owner->state == PROJECT_ACTIVE && project_total_bytes(owner) > owner->quota;
}

/* Live keys are not evicted while a purge may still make room, unless writes wait or fail. */
static bool is_due(const struct keyspace *keyspace, const struct evictor *evictor,
                   uint64_t now_ms) {
    return evictor->due_ms <= now_ms &&
           (!keyspace->expiry.has_backlog || evictor->is_exhausted || writes_are_waiting(evictor));
}

enum error_code eviction_plan(struct keyspace *keyspace, uint64_t now_ms, bool restarts,
                              struct buffer *commands, struct error *error) {
    struct catalog *catalog = keyspace->catalog;
    if (catalog->state.next_eviction_ms == 0) {
        return ERROR_NONE;
    }
    enum error_code code = ERROR_NONE;
    uint64_t work = 0, next_ms = 0;
    struct list_node served;
    list_init(&served);
    LIST_EACH_SAFE(struct evictor, evictor, &catalog->evictors.queue, link) {
        evictor->due_ms = restarts || evictor->due_ms == 0 ? now_ms : evictor->due_ms;
        if (!has_work(evictor->owner)) {
            dequeue(evictor);
            continue;
        }
        bool needs_step = is_due(keyspace, evictor, now_ms);
        while (needs_step && code == ERROR_NONE && work < THRESHOLD(EVICTION_WORK_MAX) / 2) {
            struct step step = {.keyspace = keyspace,
                                .evictor = evictor,
                                .now_ms = now_ms,
                                .used_bytes = project_total_bytes(evictor->owner)};
            list_move(&served, &evictor->link);
            code = run_step(&step, commands, error);
            work += WORK_PER_STEP + step.work;
            needs_step = step.has_only_sampled;
        }
        next_ms = expiry_earlier(next_ms, evictor->due_ms);
    }
    list_splice_tail(&catalog->evictors.queue, &served);
    catalog->state.next_eviction_ms = next_ms;
    return code;
}
