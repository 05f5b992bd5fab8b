#include "tests/unit/node/machine/generated/key_history.h"

#include <inttypes.h>
#include <stdlib.h>

#include "node/lsm/row/digest.h"
#include "node/machine/catalog/settings.h"
#include "node/machine/persist/instance.h"
#include "tests/unit/test.h"

enum { KEYS_MAX = 1024 };

struct known_key {
    uint64_t id;
    uint64_t database;
    uint64_t hash;
    uint64_t version;
    uint64_t expires_at_ms;
    uint64_t policy;
};

struct key_list {
    size_t n;
    struct known_key keys[KEYS_MAX]; /* by ID */
};

static struct key_list before, after;

static int compare_ids(const void *a, const void *b) {
    const struct known_key *first = a, *second = b;
    return (first->id > second->id) - (first->id < second->id);
}

static const struct known_key *find(const struct key_list *list, const struct known_key *key) {
    return bsearch(key, list->keys, list->n, sizeof *key, compare_ids);
}

static void list_keys(struct machine *machine, struct key_list *list) {
    struct lsm_iterator *rows =
        lsm_iterator_begin(machine->keyspace.lsm, (struct internal_key){.project = 1});
    list->n = 0;
    for (bool found = true; found;) {
        struct internal_key place;
        struct row row;
        assert_int_equal(lsm_iterator_next(rows, &found, &place, &row, NULL), ERROR_NONE);
        const struct project *project =
            found ? projects_by_rows_id(&machine->catalog.projects, place.project) : NULL;
        if (project != NULL && !project->is_internal) {
            uint64_t database = project->owner->seed + project->database;
            assert_true(list->n < KEYS_MAX);
            list->keys[list->n++] =
                (struct known_key){digest_bytes(database, place.key),
                                   database,
                                   row.hash,
                                   project_row_version(project, row.version),
                                   row.expires_at_ms,
                                   (uint64_t)settings_value(project, PROJECT_SETTING_EVICTION)};
        }
    }
    lsm_iterator_end(rows);
    qsort(list->keys, list->n, sizeof list->keys[0], compare_ids);
}

/* Returns the kind of the first event that tells a watch about the key. */
static enum machine_event_kind require_event(struct slice events, const struct known_key *key,
                                             bool exists) {
    struct machine_event_cursor cursor = {0};
    for (struct machine_event event; machine_event_next(events, &cursor, &event);) {
        if (digest_seed(event.project) + event.database == key->database &&
            (event.muted & MUTED_FOR_WATCHES) == 0 &&
            (event.kind == MACHINE_EVENT_CLEAR
                 ? !exists
                 : digest_bytes(key->database, event.key) == key->id)) {
            return event.kind;
        }
    }
    fail_msg("a key with the version %" PRIu64 " was %s without an event", key->version,
             exists ? "written" : "removed");
    return MACHINE_EVENT_UNKNOWN;
}

void key_history_check(struct machine *machine, struct slice events) {
    const struct machine_state *state = &machine->catalog.state;
    list_keys(machine, &after);
    for (const struct known_key *key = after.keys; key < after.keys + after.n; key++) {
        const struct known_key *old = find(&before, key);
        if (old == NULL || old->hash != key->hash || old->version != key->version) {
            assert_int_equal(key->version, state->applied_index);
            (void)require_event(events, key, true);
        }
    }
    for (const struct known_key *old = before.keys; old < before.keys + before.n; old++) {
        if (find(&after, old) == NULL) {
            enum machine_event_kind kind = require_event(events, old, false);
            assert_true(kind != MACHINE_EVENT_EXPIRED ||
                        (old->expires_at_ms != 0 && old->expires_at_ms <= state->clock_ms));
            assert_true(kind != MACHINE_EVENT_EVICTED || old->policy != 0);
        }
    }
    before.n = after.n;
    memcpy(before.keys, after.keys, after.n * sizeof after.keys[0]);
}

void key_history_compare(struct machine *machine) {
    list_keys(machine, &after);
    assert_int_equal(after.n, before.n);
    assert_memory_equal(after.keys, before.keys, after.n * sizeof after.keys[0]);
}

void key_history_reset(void) {
    before.n = 0;
}
