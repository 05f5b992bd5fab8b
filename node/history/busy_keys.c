#include "node/history/busy_keys.h"

#include <stdlib.h>

#include "base/crc32c.h"
#include "base/prng.h"
#include "node/machine/codec/incarnation.h"
#include "node/machine/codec/project_name.h"

enum {
    SAMPLE_INTERVAL_US = 10000, /* target interval between samples */
    GAP_MIN = 16,               /* range of the average number of requests per sample */
    GAP_MAX = 4096,
    DECAY_WINDOW_S = 50 /* time constant of the exponential decay */
};

#define HAS_INDEXES (UINT32_C(1) << 31)

/* The request counter of one key. */
struct counter {
    uint32_t checksum; /* CRC-32C of the whole key */
    uint32_t size;     /* size of the whole key */
    uint64_t index;    /* the highest of its samples */
    float count;
    float error;      /* the part of `count` inherited from evicted keys */
    bool is_repeated; /* One sample can hit any key, so it says nothing about the key's rate. */
    uint8_t database;
    struct buffer key;
};

struct busy_project {
    struct buffer name; /* empty if the slot is unused */
    float count;
    unsigned n;
    struct counter keys[BUSY_KEYS_PER_PROJECT];
};

struct peer_report {
    uint32_t node; /* 0 if the slot is unused */
    uint64_t received_ms;
    struct buffer news;
};

struct busy_keys {
    uint32_t requests_per_sample;
    uint64_t sampled_us;
    struct prng prng;
    uint64_t decayed_ms; /* time of the last decay */
    float span_s;        /* time span that the counts covered at that point */
    uint32_t project_checksums[BUSY_PROJECTS_MAX]; /* hashes of the project names */
    struct busy_project projects[BUSY_PROJECTS_MAX];
    struct peer_report peer_reports[LIMIT_NODES];
    struct buffer own; /* for busy_keys_list() */
};

struct busy_keys *busy_keys_new(uint64_t now_ms) {
    struct busy_keys *busy = mem_zalloc(1, sizeof *busy);
    busy->decayed_ms = now_ms;
    busy->requests_per_sample = GAP_MIN;
    prng_seed(&busy->prng, 1);
    return busy;
}

static void clear_project(struct busy_project *project) {
    for (unsigned i = 0; i < project->n; i++) {
        buffer_free(&project->keys[i].key);
    }
    buffer_free(&project->name);
    *project = (struct busy_project){.n = 0};
}

void busy_keys_free(struct busy_keys *busy) {
    for (unsigned i = 0; busy != NULL && i < BUSY_PROJECTS_MAX; i++) {
        clear_project(&busy->projects[i]);
    }
    for (unsigned i = 0; busy != NULL && i < LIMIT_NODES; i++) {
        buffer_free(&busy->peer_reports[i].news);
    }
    if (busy != NULL) {
        buffer_free(&busy->own);
    }
    mem_free(busy);
}

/* --- counting --------------------------------------------------------------------------------- */

static uint32_t checksum_of(struct slice bytes) {
    return crc32c(0, bytes.data, bytes.size);
}

/* A staged database counts as the one that it will replace. */
static uint8_t database_of(struct slice project) {
    return (uint8_t)(project_database(project) % LIMIT_DATABASES);
}

/* Returns NULL if the project is not tracked. */
static struct busy_project *find(struct busy_keys *busy, struct slice name) {
    uint32_t checksum = checksum_of(name);
    for (unsigned i = 0; i < BUSY_PROJECTS_MAX; i++) {
        if (busy->project_checksums[i] == checksum &&
            slice_equal(buffer_slice(&busy->projects[i].name), name)) {
            return &busy->projects[i];
        }
    }
    return NULL;
}

static struct busy_project *find_or_add(struct busy_keys *busy, struct slice name) {
    struct busy_project *project = find(busy, name);
    if (project != NULL) {
        return project;
    }
    project = &busy->projects[0];
    for (unsigned i = 1; i < BUSY_PROJECTS_MAX; i++) {
        project = busy->projects[i].count < project->count ? &busy->projects[i] : project;
    }
    clear_project(project);
    busy->project_checksums[project - busy->projects] = checksum_of(name);
    buffer_append_slice(&project->name, name);
    return project;
}

static struct counter *add_counter(struct busy_project *project) {
    struct counter *least = &project->keys[0];
    if (project->n < BUSY_KEYS_PER_PROJECT) {
        return &project->keys[project->n++];
    }
    for (unsigned i = 1; i < BUSY_KEYS_PER_PROJECT; i++) {
        least = project->keys[i].count < least->count ? &project->keys[i] : least;
    }
    least->error = least->count;
    return least;
}

static struct counter *find_counter(struct busy_project *project, uint8_t database,
                                    struct slice key) {
    uint32_t checksum = checksum_of(key);
    struct slice begin = slice_make(key.data, key.size < BUSY_KEY_SIZE ? key.size : BUSY_KEY_SIZE);
    for (unsigned i = 0; i < project->n; i++) {
        struct counter *counter = &project->keys[i];
        if (counter->checksum == checksum && counter->size == key.size &&
            counter->database == database && slice_equal(buffer_slice(&counter->key), begin)) {
            counter->is_repeated = true;
            return counter;
        }
    }
    struct counter *counter = add_counter(project);
    counter->checksum = checksum;
    counter->database = database;
    counter->index = 0;
    counter->is_repeated = false;
    counter->size = (uint32_t)key.size;
    buffer_assign(&counter->key, begin);
    return counter;
}

void busy_keys_record_sample(struct busy_keys *busy, struct slice project, struct slice key,
                             uint64_t index, uint32_t weight) {
    struct busy_project *known = find_or_add(busy, project_owner(project));
    known->count += (float)weight;
    struct counter *counter = find_counter(known, database_of(project), key);
    counter->count += (float)weight;
    counter->index = index > counter->index ? index : counter->index;
}

uint32_t busy_keys_next_sample(struct busy_keys *busy, uint64_t now_us, uint32_t *weight) {
    if (now_us < busy->sampled_us + SAMPLE_INTERVAL_US) {
        busy->requests_per_sample =
            busy->requests_per_sample < GAP_MAX ? busy->requests_per_sample * 2 : GAP_MAX;
    } else {
        busy->requests_per_sample =
            busy->requests_per_sample > GAP_MIN ? busy->requests_per_sample / 2 : GAP_MIN;
    }
    busy->sampled_us = now_us;
    *weight = busy->requests_per_sample;
    /* Randomize the gap, because a fixed one could align with a periodic request pattern. */
    return 1 + (uint32_t)prng_below(&busy->prng, 2 * (uint64_t)busy->requests_per_sample - 1);
}

/* ---- sending reports ---- */

static float span_of(const struct busy_keys *busy, uint64_t now_ms) {
    float span_s = busy->span_s + (float)(now_ms - busy->decayed_ms) / 1000;
    return span_s > 1 ? span_s : 1;
}

static uint64_t rate_of(float count, float span_s) {
    return count > 0 ? (uint64_t)(count / span_s * 1000) : 0;
}

static void put_database(const struct busy_project *project, unsigned database, float span_s,
                         bool with_indexes, struct buffer *out) {
    uint32_t n = 0;
    float total = 0; /* Counters inherit the counts of evicted keys, so no request is missing. */
    for (unsigned i = 0; i < project->n; i++) {
        if (project->keys[i].database == database) {
            n++;
            total += project->keys[i].count;
        }
    }
    if (n == 0) {
        return;
    }
    uint8_t name[PROJECT_NAME_MAX];
    buffer_put_bytes(out, project_of_database(buffer_slice(&project->name), database, name));
    buffer_put_u64(out, rate_of(total, span_s));
    buffer_put_u32(out, n | (with_indexes ? HAS_INDEXES : 0));
    for (unsigned i = 0; i < project->n; i++) {
        const struct counter *counter = &project->keys[i];
        if (counter->database != database) {
            continue;
        }
        buffer_put_u32(out, counter->size);
        buffer_put_bytes(out, buffer_slice(&counter->key));
        float count = counter->is_repeated ? counter->count - counter->error : 0;
        buffer_put_u64(out, rate_of(count, span_s));
        if (with_indexes) {
            buffer_put_u64(out, counter->index);
        }
    }
}

static void put_project(const struct busy_project *project, float span_s, bool with_indexes,
                        struct buffer *out) {
    for (unsigned database = 0; database < LIMIT_DATABASES; database++) {
        put_database(project, database, span_s, with_indexes, out);
    }
}

static void decay(struct busy_project *project, float by) {
    project->count *= by;
    for (unsigned i = 0; i < project->n; i++) {
        project->keys[i].count *= by;
        project->keys[i].error *= by;
    }
    if (project->count < 0.5F) {
        clear_project(project);
    }
}

static int compare_projects(const void *a, const void *b) {
    const struct busy_project *const *first = a;
    const struct busy_project *const *second = b;
    return ((*first)->count < (*second)->count) - ((*first)->count > (*second)->count);
}

void busy_keys_write_report(struct busy_keys *busy, uint64_t now_ms, bool with_indexes,
                            struct buffer *out) {
    struct busy_project *sorted[BUSY_PROJECTS_MAX];
    float span_s = span_of(busy, now_ms);
    float by = span_s > DECAY_WINDOW_S ? DECAY_WINDOW_S / span_s : 1;
    for (unsigned i = 0; i < BUSY_PROJECTS_MAX; i++) {
        sorted[i] = &busy->projects[i];
    }
    qsort(sorted, BUSY_PROJECTS_MAX, sizeof sorted[0], compare_projects);
    for (unsigned i = 0; i < BUSY_PROJECTS_MAX && sorted[i]->name.size > 0; i++) {
        size_t before = out->size;
        put_project(sorted[i], span_s, with_indexes, out);
        if (out->size > BUSY_REPORT_BYTES_MAX) {
            out->size = before;
            break;
        }
    }
    for (unsigned i = 0; i < BUSY_PROJECTS_MAX; i++) {
        if (busy->projects[i].name.size > 0) {
            decay(&busy->projects[i], by);
        }
    }
    busy->span_s = span_s * by;
    busy->decayed_ms = now_ms;
}

/* ---- receiving reports ---- */

struct reported_project {
    struct slice name;
    uint64_t per_1000s;
    uint32_t n; /* number of keys that follow */
    bool has_indexes;
};

static bool take_project(struct reader *reader, struct reported_project *project) {
    project->name = reader_bytes(reader);
    project->per_1000s = reader_u64(reader);
    uint32_t count = reader_u32(reader);
    project->n = count & ~HAS_INDEXES;
    project->has_indexes = (count & HAS_INDEXES) != 0;
    return !reader->failed && project->n <= BUSY_KEYS_PER_PROJECT;
}

static struct busy_key take_key(struct reader *reader, const struct reported_project *project) {
    struct busy_key key = {.database = database_of(project->name), .size = reader_u32(reader)};
    key.key = reader_bytes(reader);
    key.per_1000s = reader_u64(reader);
    key.index = project->has_indexes ? reader_u64(reader) : 0;
    return key;
}

static bool is_valid(struct slice news) {
    struct reader reader = reader_make(news);
    struct reported_project project;
    while (reader.rest.size > 0) {
        if (!take_project(&reader, &project)) {
            return false;
        }
        for (uint32_t i = 0; i < project.n; i++) {
            if (take_key(&reader, &project).key.size > BUSY_KEY_SIZE) {
                return false;
            }
        }
    }
    return !reader.failed;
}

bool busy_keys_receive_report(struct busy_keys *busy, uint32_t node, uint64_t now_ms,
                              struct slice news) {
    struct peer_report *peer_report = &busy->peer_reports[0];
    if (news.size > BUSY_REPORT_BYTES_MAX || !is_valid(news)) {
        return false;
    }
    for (unsigned i = 0; i < LIMIT_NODES && peer_report->node != node; i++) {
        struct peer_report *other = &busy->peer_reports[i];
        bool is_better = other->node == node || other->received_ms < peer_report->received_ms;
        peer_report = is_better ? other : peer_report;
    }
    peer_report->node = node;
    peer_report->received_ms = now_ms;
    buffer_assign(&peer_report->news, news);
    return true;
}

/* ---- queries ---- */

struct busy_list {
    struct slice project;
    uint64_t incarnation;
    uint64_t per_1000s;
    unsigned n;
    struct busy_key keys[BUSY_KEYS_PER_PROJECT * (1 + LIMIT_NODES)];
};

static void merge(struct busy_list *list, const struct busy_key *key) {
    unsigned i = 0;
    while (i < list->n &&
           (list->keys[i].database != key->database || list->keys[i].size != key->size ||
            !slice_equal(list->keys[i].key, key->key))) {
        i++;
    }
    if (i == list->n) {
        list->keys[list->n++] =
            (struct busy_key){.key = key->key, .database = key->database, .size = key->size};
    }
    list->keys[i].per_1000s += key->per_1000s;
}

/* Leaves out the keys of earlier projects with the same name, and their part of the total. */
static void merge_project(struct busy_list *list, const struct reported_project *project,
                          struct reader *reader) {
    uint64_t total = project->per_1000s;
    bool has_keys = false;
    for (uint32_t i = 0; i < project->n; i++) {
        const struct busy_key key = take_key(reader, project);
        if (!incarnation_includes(list->incarnation, key.index)) {
            total -= key.per_1000s < total ? key.per_1000s : total;
            continue;
        }
        has_keys = true;
        if (key.per_1000s > 0) {
            merge(list, &key);
        }
    }
    list->per_1000s += has_keys ? total : 0;
}

/* Merges the project's rates from a validated report, up to the number of keys that one node
 * counts. */
static void gather(struct busy_list *list, struct slice news) {
    struct reader reader = reader_make(news);
    struct reported_project project;
    uint32_t n_left = BUSY_KEYS_PER_PROJECT;
    while (reader.rest.size > 0 && take_project(&reader, &project)) {
        if (project.n <= n_left && slice_equal(project_owner(project.name), list->project)) {
            n_left -= project.n;
            merge_project(list, &project, &reader);
            continue;
        }
        for (uint32_t i = 0; i < project.n; i++) {
            (void)take_key(&reader, &project);
        }
    }
}

static int compare_keys(const void *a, const void *b) {
    const struct busy_key *first = a;
    const struct busy_key *second = b;
    return (first->per_1000s < second->per_1000s) - (first->per_1000s > second->per_1000s);
}

unsigned busy_keys_list(struct busy_keys *busy, struct slice project, uint64_t incarnation,
                        uint64_t now_ms, struct busy_key *keys, unsigned most,
                        uint64_t *per_1000s) {
    struct busy_list *list = mem_zalloc(1, sizeof *list);
    const struct busy_project *own = find(busy, project);
    list->project = project;
    list->incarnation = incarnation;
    busy->own.size = 0;
    if (own != NULL) {
        put_project(own, span_of(busy, now_ms), true, &busy->own);
        gather(list, buffer_slice(&busy->own));
    }
    for (unsigned i = 0; i < LIMIT_NODES; i++) {
        const struct peer_report *peer_report = &busy->peer_reports[i];
        if (peer_report->node != 0 && now_ms < peer_report->received_ms + BUSY_REPORT_TTL_MS) {
            gather(list, buffer_slice(&peer_report->news));
        }
    }
    qsort(list->keys, list->n, sizeof list->keys[0], compare_keys);
    unsigned n = list->n < most ? list->n : most;
    memcpy(keys, list->keys, n * sizeof keys[0]);
    *per_1000s = list->per_1000s;
    mem_free(list);
    return n;
}
