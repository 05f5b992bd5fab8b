/* SET, DEL and CLEAR. */
#include "tests/unit/node/machine/machine_model/operations.h"

unsigned transaction_project = PROJECTS;

uint64_t random_time(uint64_t now_ms, unsigned past_ms) {
    return below(10) == 0 ? now_ms : now_ms + below(4000) - past_ms;
}

uint8_t *random_value(size_t *size) {
    static const size_t most[] = {20, 200, 900, 6000};
    uint64_t pick = below(100);
    *size = (size_t)below(most[pick < 60 ? 0 : pick < 85 ? 1 : pick < 97 ? 2 : 3] + 1);
    uint8_t *value = mem_alloc(*size);
    for (size_t i = 0; i < *size; i++) {
        value[i] = (uint8_t)prng_next(&prng);
    }
    return value;
}

static void put_set(struct buffer *batch, const struct set *set, uint64_t now_ms, uint64_t quota) {
    batch_set(batch, project_names[set->project], key_name(set->key),
              slice_make(set->value, set->size), set->flags, set->mode, set->expiry_ms);
    expect(model_set(set, now_ms, quota));
}

unsigned random_project(void) {
    return transaction_project < PROJECTS ? transaction_project : (unsigned)below(PROJECTS);
}

void random_set(struct buffer *batch, uint64_t now_ms, uint64_t quota) {
    static const unsigned flags[] = {0,
                                     0,
                                     0,
                                     COMMAND_FLAG_NX,
                                     COMMAND_FLAG_XX,
                                     COMMAND_FLAG_GET,
                                     COMMAND_FLAG_KEEPTTL,
                                     COMMAND_FLAG_NX | COMMAND_FLAG_GET,
                                     COMMAND_FLAG_XX | COMMAND_FLAG_GET | COMMAND_FLAG_KEEPTTL};
    struct set set = {.project = random_project()};
    set.key = (unsigned)below(model.projects[set.project].n_keys);
    set.value = random_value(&set.size);
    set.flags = flags[below(sizeof(flags) / sizeof(flags[0]))];
    if (!(set.flags & COMMAND_FLAG_KEEPTTL)) {
        set.mode = (enum command_expiry)(below(2) * below(3));
    }
    if (set.mode == COMMAND_EXPIRY_AFTER) {
        set.expiry_ms = random_time(0, 0);
    } else if (set.mode == COMMAND_EXPIRY_AT) {
        set.expiry_ms = random_time(now_ms, 200);
    }
    put_set(batch, &set, now_ms, quota);
}

void random_delete(struct buffer *batch) {
    unsigned p = random_project();
    struct model_project *project = &model.projects[p];
    struct slice keys[4];
    uint32_t n = 1 + (uint32_t)below(4);
    struct result result = {.kind = RESULT_INTEGER};
    for (uint32_t i = 0; i < n; i++) {
        unsigned key = (unsigned)below(project->n_keys);
        keys[i] = key_name(key);
        if (project->rows[key].exists) {
            model_drop(project, key);
            result.integer++;
        }
    }
    batch_delete(batch, project_names[p], keys, n);
    expect(result);
}

void random_clear(struct buffer *batch) {
    unsigned p = (unsigned)below(below(8) == 0 ? PROJECTS : BULK);
    struct model_project *project = &model.projects[p];
    reached.clears += project->keys > 0;
    model_empty(project);
    batch_plain(batch, COMMAND_CLEAR, project_names[p]);
    expect((struct result){.kind = RESULT_OK});
}

void bulk_sets(struct buffer *batch, uint64_t now_ms, uint64_t quota) {
    static unsigned rounds;
    unsigned first = rounds++ % (BULK_KEYS / 1000) * 1000;
    uint64_t at_ms = (now_ms / 50000 + 1) * 50000;
    for (unsigned i = 0; i < 1000; i++) {
        struct set set = {.project = BULK,
                          .key = first + i,
                          .value = mem_dup("bulk", 4),
                          .size = 4,
                          .mode = COMMAND_EXPIRY_AT,
                          .expiry_ms = at_ms + i % 3};
        put_set(batch, &set, now_ms, quota);
    }
}
