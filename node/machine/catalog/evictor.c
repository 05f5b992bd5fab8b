#include "node/machine/catalog/evictor.h"

#include "base/mem.h"
#include "node/lsm/row/digest.h"
#include "protocol/project_settings.h"

/* Positions among the choices of the setting. */
enum { POLICY_FIRST_ALLKEYS = 1, POLICY_FIRST_VOLATILE = 4 };

static enum eviction_order order_of(int64_t policy) {
    int64_t first = policy >= POLICY_FIRST_VOLATILE ? POLICY_FIRST_VOLATILE : POLICY_FIRST_ALLKEYS;
    return policy >= first ? (enum eviction_order)(policy - first) : EVICTION_BY_LRU;
}

static void resize_counters(struct catalog *catalog, struct evictor *evictor, size_t size) {
    catalog->evictors.counter_bytes += size - evictor->counters.size;
    use_counters_resize(&evictor->counters, size);
}

static struct evictor *open_evictor(struct catalog *catalog, struct project *owner) {
    if (owner->evictor == NULL) {
        owner->evictor = mem_zalloc(1, sizeof *owner->evictor);
        owner->evictor->owner = owner;
        prng_seed(&owner->evictor->prng, owner->seed);
        list_init(&owner->evictor->link);
        resize_counters(catalog, owner->evictor, USE_COUNTERS_BYTES_MIN);
    }
    return owner->evictor;
}

void evictor_free(struct catalog *catalog, struct project *owner) {
    struct evictor *evictor = owner->evictor;
    if (evictor != NULL) {
        catalog->evictors.counter_bytes -= evictor->counters.size;
        list_remove(&evictor->link);
        use_counters_free(&evictor->counters);
        buffer_free(&evictor->pass.next_key);
        mem_free(evictor);
        owner->evictor = NULL;
    }
}

void evictor_configure(struct catalog *catalog, struct project *owner) {
    unsigned databases = 0, volatile_databases = 0;
    enum eviction_order orders[LIMIT_DATABASES] = {0};
    bool is_exhausted = false;
    struct reader record = reader_make(buffer_slice(&owner->settings));
    for (struct setting_entry entry; setting_entry_read(&record, &entry);) {
        if (entry.setting->id == PROJECT_SETTING_EVICTION) {
            orders[entry.database] = order_of(entry.value);
            databases |= (unsigned)(entry.value >= POLICY_FIRST_ALLKEYS) << entry.database;
            volatile_databases |= (unsigned)(entry.value >= POLICY_FIRST_VOLATILE)
                                  << entry.database;
        }
        is_exhausted |= entry.setting->id == PROJECT_SETTING_EVICTION_EXHAUSTED;
    }
    if (databases == 0) {
        evictor_free(catalog, owner);
        return;
    }
    struct evictor *evictor = open_evictor(catalog, owner);
    memcpy(evictor->orders, orders, sizeof orders);
    evictor->databases = (uint16_t)databases;
    evictor->volatile_databases = (uint16_t)volatile_databases;
    evictor->is_exhausted = is_exhausted;
    evictor->pass.kept_bytes = 0;
    evictor_enqueue(catalog, evictor);
}

void evictor_enqueue(struct catalog *catalog, struct evictor *evictor) {
    if (catalog->evictors.queue.next == NULL) {
        list_init(&catalog->evictors.queue);
    }
    if (list_empty(&evictor->link)) {
        list_push(&catalog->evictors.queue, &evictor->link);
    }
    evictor->pass.must_repeat = true;
    catalog->state.next_eviction_ms =
        expiry_earlier(catalog->state.next_eviction_ms, evictor->due_ms > 0 ? evictor->due_ms : 1);
}

uint64_t project_retained_bytes(const struct project *owner) {
    uint64_t bytes = 0;
    for (const struct project *each = owner; each != NULL; each = project_next_live(each)) {
        bytes += project_has_policy(each) ? 0 : each->used_bytes;
    }
    return bytes;
}

/* A table may grow only into half of the memory that the others leave, so a later one finds room.
 * It shrinks at far lower thresholds, so that no workload can keep resizing it. */
static void fit_counters(struct catalog *catalog, struct evictor *evictor) {
    const struct evictors *all = &catalog->evictors;
    uint64_t wanted = project_total_keys(evictor->owner) * USE_COUNTERS_BYTES_PER_KEY;
    size_t size = evictor->counters.size;
    uint64_t others = all->counter_bytes - size;
    while (size < wanted && others + 4 * size <= all->counter_bytes_max) {
        size *= 2;
    }
    while (size > USE_COUNTERS_BYTES_MIN &&
           (size > 8 * wanted || others + size > all->counter_bytes_max)) {
        size /= 2;
    }
    if (size != evictor->counters.size) {
        resize_counters(catalog, evictor, size);
    }
}

/* A write protects a key for one pass, and repeated reads protect it for several. */
void evictor_count_use(struct catalog *catalog, const struct project *database, struct slice key,
                       bool is_write) {
    struct evictor *evictor = database->owner->evictor;
    fit_counters(catalog, evictor);
    evictor->n_written += is_write;
    use_counters_increment(&evictor->counters, digest_bytes(database->seed, key),
                           is_write ? 1 : USE_COUNT_MAX);
}
