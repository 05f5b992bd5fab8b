#include "node/history/slow_log.h"

#include <stdlib.h>

#include "base/limits.h"

enum { RECORD_OPERATION = 1, RECORD_RESET = 2, RECORD_INDEXED_OPERATION = 3 };
enum { ADDRESS_SIZE = 64, NAME_SIZE = 128 };

struct stored_operation {
    struct slow_operation operation; /* its slices point into `bytes` */
    uint8_t bytes[];
};

/* A ring buffer of one project's most recent operations. */
struct slow_project {
    struct buffer name;         /* empty if the slot is unused */
    uint64_t newest;            /* ID of the most recent operation */
    unsigned n_sent_or_skipped; /* operations already considered for sending to peers */
    unsigned n;                 /* total operations added */
    struct stored_operation *ring[SLOW_LOG_PER_PROJECT];
};

struct slow_log {
    uint32_t self;
    uint64_t last_id;
    struct buffer resets;          /* encoded resets that have not been sent */
    unsigned next_project_to_send; /* next project to send from, in round-robin order */
    struct slow_project projects[SLOW_LOG_PROJECTS_MAX];
};

struct slow_log *slow_log_new(uint32_t self) {
    struct slow_log *log = mem_zalloc(1, sizeof *log);
    log->self = self;
    return log;
}

static void clear_project(struct slow_project *project) {
    for (unsigned i = 0; i < SLOW_LOG_PER_PROJECT; i++) {
        mem_free(project->ring[i]);
    }
    buffer_free(&project->name);
    *project = (struct slow_project){.n = 0};
}

void slow_log_free(struct slow_log *log) {
    for (unsigned i = 0; log != NULL && i < SLOW_LOG_PROJECTS_MAX; i++) {
        clear_project(&log->projects[i]);
    }
    if (log != NULL) {
        buffer_free(&log->resets);
    }
    mem_free(log);
}

/* Returns NULL if the project has no entries. */
static struct slow_project *find(struct slow_log *log, struct slice name) {
    for (unsigned i = 0; i < SLOW_LOG_PROJECTS_MAX; i++) {
        if (name.size > 0 && slice_equal(buffer_slice(&log->projects[i].name), name)) {
            return &log->projects[i];
        }
    }
    return NULL;
}

/* A new project evicts the one whose last slow operation is oldest. */
static struct slow_project *find_or_add(struct slow_log *log, struct slice name) {
    struct slow_project *project = find(log, name);
    if (project != NULL) {
        return project;
    }
    project = &log->projects[0];
    for (unsigned i = 1; i < SLOW_LOG_PROJECTS_MAX; i++) {
        project = log->projects[i].newest < project->newest ? &log->projects[i] : project;
    }
    clear_project(project);
    buffer_append_slice(&project->name, name);
    return project;
}

/* ---- storage ---- */

static struct slice copy(uint8_t **to, struct slice from) {
    struct slice copied = slice_make(*to, from.size);
    if (from.size > 0) {
        memcpy(*to, from.data, from.size);
    }
    *to += from.size;
    return copied;
}

/* The many calls that wait for one slow script must not displace it from the log. */
static bool has_waited_for(const struct slow_operation *operation,
                           const struct slow_operation *script) {
    uint64_t waited_ms = operation->duration_us / 1000;
    return operation->script_cpu_ms == 0 && script->script_cpu_ms > 0 &&
           operation->at_ms <= script->at_ms + waited_ms &&
           script->at_ms <= operation->at_ms + waited_ms;
}

bool slow_log_admits(struct slow_log *log, const struct slow_operation *operation) {
    const struct slow_project *project = find(log, operation->project);
    if (project == NULL || project->n < SLOW_LOG_PER_PROJECT || operation->script_cpu_ms > 0) {
        return true;
    }
    const struct slow_operation *oldest =
        &project->ring[project->n % SLOW_LOG_PER_PROJECT]->operation;
    bool is_in_burst = operation->at_ms < oldest->at_ms + SLOW_LOG_BURST_MS &&
                       oldest->at_ms < operation->at_ms + SLOW_LOG_BURST_MS;
    return !has_waited_for(operation, oldest) &&
           (!is_in_burst || operation->duration_us > 2 * oldest->duration_us);
}

static void store_operation(struct slow_log *log, const struct slow_operation *operation) {
    struct slow_project *project = find_or_add(log, operation->project);
    struct stored_operation **place = &project->ring[project->n % SLOW_LOG_PER_PROJECT];
    if (*place != NULL && has_waited_for(operation, &(*place)->operation)) {
        return;
    }
    project->n++;
    size_t size = operation->client.size + operation->name.size + operation->words.size +
                  operation->script.size;
    mem_free(*place);
    struct stored_operation *stored_operation = mem_zalloc(1, sizeof *stored_operation + size);
    uint8_t *at = stored_operation->bytes;
    stored_operation->operation = *operation;
    stored_operation->operation.id = ++log->last_id;
    stored_operation->operation.project = buffer_slice(&project->name);
    stored_operation->operation.client = copy(&at, operation->client);
    stored_operation->operation.name = copy(&at, operation->name);
    stored_operation->operation.words = copy(&at, operation->words);
    stored_operation->operation.script = copy(&at, operation->script);
    project->newest = log->last_id;
    *place = stored_operation;
}

void slow_operation_hide_service(struct slow_operation *operation) {
    if (operation->is_of_service) {
        operation->client = slice_of(HIDDEN_CLIENT_ADDRESS);
        operation->name = slice_of("");
    }
}

/* ---- exchange with peers ---- */

static void put_details(struct buffer *out, const struct slow_operation *operation) {
    struct buffer details = {0};
    buffer_put_u8(&details, 0);
    buffer_put_u8(&details, operation->database);
    buffer_put_bytes(&details, operation->script);
    buffer_put_u8(&details, operation->wait);
    buffer_put_u8(out, RECORD_RESET);
    buffer_put_bytes(out, buffer_slice(&details));
    buffer_free(&details);
}

static void put_operation(struct buffer *out, const struct slow_operation *operation,
                          bool with_index) {
    if (operation->database != 0 || operation->script.size > 0 || operation->wait != 0) {
        put_details(out, operation);
    }
    buffer_put_u8(out, with_index ? RECORD_INDEXED_OPERATION : RECORD_OPERATION);
    buffer_put_bytes(out, operation->project);
    if (with_index) {
        buffer_put_u64(out, operation->index);
        buffer_put_u32(out, operation->script_cpu_ms);
        buffer_put_u8(out, operation->is_of_service);
    }
    buffer_put_u64(out, operation->at_ms);
    buffer_put_u64(out, operation->duration_us);
    buffer_put_u8(out, operation->failed);
    buffer_put_bytes(out, operation->client);
    buffer_put_bytes(out, operation->name);
    buffer_put_u32(out, operation->n_words);
    buffer_append_slice(out, operation->words);
}

void slow_log_add(struct slow_log *log, const struct slow_operation *operation) {
    struct slow_operation own = *operation;
    own.node = log->self;
    store_operation(log, &own);
}

static bool has_unsent_reset(const struct slow_log *log, struct slice project) {
    for (struct reader resets = reader_make(buffer_slice(&log->resets)); !reader_done(&resets);) {
        (void)reader_u8(&resets);
        if (slice_equal(reader_bytes(&resets), project)) {
            return true;
        }
    }
    return false;
}

void slow_log_reset(struct slow_log *log, struct slice project) {
    struct slow_project *known = find(log, project);
    if (known != NULL) {
        clear_project(known);
    }
    /* Peers may have entries even if this node has none, for example after it restarted. Resets are
     * sent before all unsent operations, so one for each project suffices. */
    size_t limit = known != NULL ? SLOW_LOG_RESETS_BYTES : SLOW_LOG_UPDATE_BYTES;
    if (log->resets.size < limit && !has_unsent_reset(log, project)) {
        buffer_put_u8(&log->resets, RECORD_RESET);
        buffer_put_bytes(&log->resets, project);
    }
}

/* Appends the project's oldest unsent local operation. Returns false if there is none. */
static bool encode_next_unsent(struct slow_project *project, uint32_t self, bool with_index,
                               struct buffer *out) {
    if (project->n - project->n_sent_or_skipped > SLOW_LOG_PER_PROJECT) {
        project->n_sent_or_skipped = project->n - SLOW_LOG_PER_PROJECT;
    }
    while (project->n_sent_or_skipped != project->n) {
        const struct stored_operation *stored_operation =
            project->ring[project->n_sent_or_skipped++ % SLOW_LOG_PER_PROJECT];
        if (stored_operation->operation.node == self) {
            struct slow_operation sent = stored_operation->operation;
            if (!with_index) { /* The receiver will not know the client's role. */
                slow_operation_hide_service(&sent);
            }
            put_operation(out, &sent, with_index);
            return true;
        }
    }
    return false;
}

void slow_log_take_unsent(struct slow_log *log, bool with_indexes, struct buffer *out) {
    size_t full = out->size + SLOW_LOG_UPDATE_BYTES;
    buffer_append_slice(out, buffer_slice(&log->resets));
    log->resets.size = 0;
    /* Use round-robin order, so that one slow project cannot crowd out the others. */
    for (unsigned silent = 0; silent < SLOW_LOG_PROJECTS_MAX && out->size < full;) {
        silent = encode_next_unsent(&log->projects[log->next_project_to_send], log->self,
                                    with_indexes, out)
                     ? 0
                     : silent + 1;
        log->next_project_to_send = (log->next_project_to_send + 1) % SLOW_LOG_PROJECTS_MAX;
    }
}

static bool take_words(struct reader *reader, struct slow_operation *operation) {
    operation->n_words = reader_u32(reader);
    const uint8_t *begin = reader->rest.data;
    if (reader->failed || operation->n_words > SLOW_LOG_ARGS_MAX + 1) {
        return false;
    }
    for (uint32_t i = 0; i < operation->n_words; i++) {
        (void)reader_bytes(reader);
    }
    if (reader->failed) {
        return false;
    }
    operation->words = slice_make(begin, (size_t)(reader->rest.data - begin));
    return true;
}

static bool take_operation(struct reader *reader, struct slow_operation *operation) {
    operation->at_ms = reader_u64(reader);
    operation->duration_us = reader_u64(reader);
    operation->failed = reader_u8(reader) != 0;
    operation->client = reader_bytes(reader);
    operation->name = reader_bytes(reader);
    return !reader->failed && operation->client.size <= ADDRESS_SIZE &&
           operation->name.size <= NAME_SIZE && take_words(reader, operation);
}

/* Consumes the next record if it has details. A later release may append further ones. */
static bool take_details(struct reader *reader, struct slow_operation *operation) {
    struct reader ahead = *reader;
    uint8_t kind = reader_u8(&ahead);
    struct slice name = reader_bytes(&ahead);
    struct reader details = reader_make(name);
    if (kind != RECORD_RESET || reader_u8(&details) != 0) {
        return true;
    }
    *reader = ahead;
    operation->database = reader_u8(&details);
    operation->script = reader_bytes(&details);
    operation->wait = details.rest.size > 0 ? reader_u8(&details) : 0;
    return !details.failed && name.size <= LIMIT_PROJECT_NAME &&
           operation->database < LIMIT_DATABASES;
}

bool slow_log_receive(struct slow_log *log, uint32_t node, struct slice news) {
    struct reader reader = reader_make(news);
    while (reader.rest.size > 0) {
        struct slow_operation operation = {.node = node};
        if (!take_details(&reader, &operation)) {
            return false;
        }
        uint8_t kind = reader_u8(&reader);
        operation.project = reader_bytes(&reader);
        if (reader.failed || operation.project.size == 0 ||
            operation.project.size > LIMIT_PROJECT_NAME) {
            return false;
        }
        if (kind == RECORD_INDEXED_OPERATION) {
            operation.index = reader_u64(&reader);
            operation.script_cpu_ms = reader_u32(&reader);
            operation.is_of_service = reader_u8(&reader) != 0;
            kind = RECORD_OPERATION;
        }
        if (kind == RECORD_RESET) {
            struct slow_project *known = find(log, operation.project);
            if (known != NULL) {
                clear_project(known);
            }
        } else if (kind == RECORD_OPERATION && take_operation(&reader, &operation)) {
            store_operation(log, &operation);
        } else {
            return false;
        }
    }
    return true;
}

/* ---- queries ---- */

static int compare(const void *a, const void *b) {
    const struct slow_operation *const *first = a;
    const struct slow_operation *const *second = b;
    return (*first)->id < (*second)->id ? 1 : -1;
}

unsigned slow_log_list(const struct slow_log *log, struct slice project,
                       struct slow_operation *operations, unsigned most) {
    const struct slow_operation **all =
        mem_zalloc((size_t)SLOW_LOG_PROJECTS_MAX * SLOW_LOG_PER_PROJECT, sizeof *all);
    unsigned n = 0;
    for (unsigned i = 0; i < SLOW_LOG_PROJECTS_MAX; i++) {
        const struct slow_project *known = &log->projects[i];
        bool matches_query = project.size == 0 || slice_equal(buffer_slice(&known->name), project);
        for (unsigned k = 0; k < SLOW_LOG_PER_PROJECT && matches_query; k++) {
            if (known->ring[k] != NULL) {
                all[n++] = &known->ring[k]->operation;
            }
        }
    }
    qsort(all, n, sizeof *all, compare);
    n = n < most ? n : most;
    for (unsigned i = 0; i < n; i++) {
        operations[i] = *all[i];
    }
    mem_free(all);
    return n;
}
