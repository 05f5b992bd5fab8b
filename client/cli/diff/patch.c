#include "client/cli/diff/patch.h"

#include "client/cli/redis/redis_collection.h"
#include "client/cli/redis/redis_pager.h"
#include "formats/transfer/page.h"

enum { FLUSH_BYTES = 128 * 1024, LOAD_ELEMENTS = 10000 };

/* Removals and pushes at the head are written like the elements of these types. */
static const struct element_type removals[] = {[REDIS_HASH] = {"hash", "HDEL", 1, false},
                                               [REDIS_SET] = {"set", "SREM", 1, false},
                                               [REDIS_ZSET] = {"zset", "ZREM", 1, false},
                                               [REDIS_STREAM] = {"stream", "XDEL", 1, false}};
static const struct element_type list_head = {"list", "LPUSH", 1, false};

struct job {
    struct patch *patch;
    struct runner *runner;
    const struct element_type *type;
    enum redis_kind kind;
    struct shadow *shadow; /* NULL if only the groups of a stream are patched */
    struct element_page page;
    const struct element_type *pending_type;
    struct buffer pending; /* elements that are not written yet */
    struct buffer state;   /* the "stream" element */
    int code;              /* once it is set, the functions below do nothing */
};

/* --- the project ------------------------------------------------------------------------------ */

/* Runs the one command that was added. */
static struct runner_result exec(struct job *job) {
    job->code = job->runner->exec(job->runner);
    struct runner_result result =
        job->code == 0 ? job->runner->next(job->runner) : (struct runner_result){0};
    job->code = result.type == RUNNER_ERROR ? PATCH_IMPOSSIBLE : job->code;
    return result;
}

static struct runner_result call(struct job *job, size_t argc, const struct slice *argv) {
    if (job->code != 0) {
        return (struct runner_result){0};
    }
    job->runner->add(job->runner, argc, argv);
    return exec(job);
}

static void read_page(struct job *job, struct slice cursor, uint64_t count) {
    if (job->code == 0) {
        element_page_request(job->runner, job->patch->key, cursor, count);
        job->code = job->runner->exec(job->runner);
    }
    if (job->code == 0 && (element_page_receive(job->runner, &job->page).size > 0 ||
                           job->page.version == 0 || job->page.type != job->type)) {
        job->code = PATCH_NO_COPY;
    }
}

static int write_piece(void *data, const struct entry *piece) {
    struct job *job = data;
    job->patch->written_bytes += piece->value.size;
    loader_add_elements(job->runner, job->patch->key, piece);
    (void)exec(job);
    return job->code;
}

static void flush(struct job *job) {
    const struct entry entry = {.value = buffer_slice(&job->pending),
                                .chunk = {.type = job->pending_type, .has_more = true}};
    if (job->code == 0 && entry.value.size > 0) {
        (void)loader_split(job->patch->loader, &entry, write_piece, job);
    }
    job->pending.size = 0;
}

/* Returns the buffer to which the caller appends an element for the command of `type`. */
static struct buffer *output(struct job *job, const struct element_type *type) {
    if (job->pending_type != type || job->pending.size >= FLUSH_BYTES) {
        flush(job);
    }
    job->pending_type = type;
    return &job->pending;
}

/* --- members and stream entries --------------------------------------------------------------- */

static bool is_member(const struct job *job, const struct element_view *element) {
    return job->kind != REDIS_STREAM || element_is(element, "entry");
}

/* Returns whether the member is new or has changed. */
static bool remember(struct job *job, const struct element_view *element) {
    enum shadow_change change =
        shadow_put(job->patch->shadows, job->shadow, element->cells[job->kind == REDIS_STREAM],
                   fingerprint_element(job->type, element));
    job->code = change == SHADOW_FULL ? PATCH_IMPOSSIBLE : job->code;
    return change == SHADOW_CHANGED;
}

static void load_shadow(struct job *job) {
    struct buffer hashes = {0};
    uint64_t bytes = 0;
    job->page.next.size = 0;
    do {
        struct element_view element;
        read_page(job, buffer_slice(&job->page.next), LOAD_ELEMENTS);
        bytes += job->page.elements.size;
        for (struct slice rest = buffer_slice(&job->page.elements);
             job->code == 0 && elements_next(&rest, &element);) {
            if (job->kind == REDIS_LIST) {
                buffer_put_u64(&hashes, fingerprint_element(job->type, &element));
            } else if (is_member(job, &element)) {
                (void)remember(job, &element);
            }
        }
    } while (job->code == 0 && job->page.next.size > 0);
    if (hashes.size > 0) {
        job->shadow->element_bytes = bytes * sizeof(uint64_t) / hashes.size;
        shadow_set_list(job->patch->shadows, job->shadow, hashes);
    }
}

static void open_shadow(struct job *job) {
    struct shadows *shadows = job->patch->shadows;
    job->shadow = shadows_open(shadows, job->runner->database, job->patch->key);
    if (job->shadow->version != job->page.version) {
        shadows_drop(shadows, job->shadow);
        job->shadow = shadows_open(shadows, job->runner->database, job->patch->key);
        job->code = shadows_may_hold((uint64_t)job->page.length) ? 0 : PATCH_IMPOSSIBLE;
        load_shadow(job);
    }
    job->shadow->round++;
}

static bool compare_chunk(void *data, const struct entry *entry) {
    struct job *job = data;
    struct patch *patch = job->patch;
    struct element_view element;
    if (job->kind == REDIS_STREAM) {
        fingerprint_add(&patch->fingerprint, entry);
    }
    for (struct slice rest = entry->value; job->code == 0 && elements_next(&rest, &element);) {
        if (job->kind == REDIS_STREAM && element_is(&element, "stream")) {
            buffer_assign(&job->state, element.encoded);
        }
        if (!is_member(job, &element) || remember(job, &element)) {
            buffer_append_slice(output(job, job->type), element.encoded);
        }
    }
    if (job->code == 0 && job->shadow != NULL && patch->should_postpone(patch->data, patch->item)) {
        flush(job);
        read_page(job, slice_of(""), 1);
        job->code = job->code == 0 ? PATCH_POSTPONED : job->code;
    }
    return job->code == 0;
}

static void remove_absent_members(struct job *job) {
    HASH_EACH(struct shadow_member, member, &job->shadow->members, node) {
        if (member->round != job->shadow->round) {
            const struct slice name = slice_make(member->name, member->size);
            elements_append(output(job, &removals[job->kind]), 1, &name);
            shadow_remove(job->patch->shadows, job->shadow, member);
        }
    }
}

/* Groups are small compared with the entries, so they are replaced as a whole. */
static void destroy_groups(struct job *job) {
    struct slice argv[4] = {slice_of("XINFO"), slice_of("GROUPS"), job->patch->key};
    struct key_set names = {0};
    for (int64_t n = call(job, 3, argv).integer; n > 0; n--) {
        for (int64_t cells = job->runner->next(job->runner).integer; cells > 0; cells -= 2) {
            bool is_name = slice_equal(job->runner->next(job->runner).text, slice_of("name"));
            struct slice value = job->runner->next(job->runner).text;
            if (is_name) {
                key_set_add(&names, value);
            }
        }
    }
    argv[0] = slice_of("XGROUP");
    argv[1] = slice_of("DESTROY");
    for (size_t at = 0; key_set_next(&names, &at, &argv[3]);) {
        (void)call(job, 4, argv);
    }
    key_set_free(&names);
}

static void patch_members(struct job *job) {
    struct patch *patch = job->patch;
    if (job->kind == REDIS_STREAM) {
        destroy_groups(job);
    }
    if (job->code == 0 && redis_collection_read(patch->source, patch->item, compare_chunk, job,
                                                &patch->error) != ERROR_NONE) {
        job->code = PATCH_SOURCE_FAILED;
    }
    if (job->code == 0 && job->shadow != NULL && patch->item->kind != REDIS_MISSING) {
        remove_absent_members(job);
        /* XDEL has changed the stream's state. */
        buffer_append_slice(output(job, job->type), buffer_slice(&job->state));
    }
}

/* --- lists ------------------------------------------------------------------------------------ */

static void push(struct job *job, const struct element_type *end, const redisReply *element) {
    const struct slice cell = redis_text(element);
    elements_append(output(job, end), 1, &cell);
}

static void write_list(struct job *job, const redisReply *list) {
    struct buffer hashes = {0};
    char first[PAGER_NUMBER_SIZE], last[PAGER_NUMBER_SIZE];
    for (size_t i = 0; i < list->elements; i++) {
        buffer_put_u64(&hashes, fingerprint_bytes(0, redis_text(list->element[i])));
    }
    const struct overlap kept =
        shadow_overlap(buffer_slice(&job->shadow->list), buffer_slice(&hashes));
    const struct slice argv[] = {slice_of(kept.length > 0 ? "LTRIM" : "DEL"), job->patch->key,
                                 pager_number(first, (int64_t)kept.old_start),
                                 pager_number(last, (int64_t)(kept.old_start + kept.length) - 1)};
    (void)call(job, kept.length > 0 ? 4 : 2, argv);
    for (size_t i = kept.new_start; i-- > 0;) {
        push(job, &list_head, list->element[i]);
    }
    for (size_t i = kept.new_start + kept.length; i < list->elements; i++) {
        push(job, job->type, list->element[i]);
    }
    shadow_set_list(job->patch->shadows, job->shadow, hashes);
}

static void patch_list(struct job *job) {
    struct patch *patch = job->patch;
    redisReply *list = NULL;
    if (redis_list_read_at_once(patch->source, patch->item, job->shadow->element_bytes, &list,
                                &patch->error) != ERROR_NONE) {
        job->code = PATCH_SOURCE_FAILED;
    } else if (list == NULL) {
        job->code = PATCH_IMPOSSIBLE;
    } else {
        write_list(job, list);
    }
    freeReplyObject(list);
}

/* --- any collection --------------------------------------------------------------------------- */

/* A copy that has expired or was deleted between two transactions ends up too short. */
static void finish(struct job *job) {
    const struct shadow *shadow = job->shadow;
    uint64_t length = shadow != NULL ? shadow->members.count + shadow->list.size / sizeof(uint64_t)
                                     : (uint64_t)job->page.length;
    int64_t ttl_ms = redis_item_ttl_ms(job->patch->item);
    flush(job);
    if (job->code == 0 && (ttl_ms > 0 || job->page.ttl_ms >= 0)) {
        loader_add_expiry(job->runner, job->patch->key, redis_item_ttl_ms(job->patch->item));
        (void)exec(job);
    }
    read_page(job, slice_of(""), 1);
    job->code =
        job->code == 0 && (uint64_t)job->page.length != length ? PATCH_IMPOSSIBLE : job->code;
}

/* New groups change the stream's version, but leave the shadow of its entries valid. */
static void keep_shadow(const struct job *job, int64_t old_version) {
    struct shadow *shadow =
        shadows_open(job->patch->shadows, job->runner->database, job->patch->key);
    shadow->version = shadow->version == old_version ? job->page.version : shadow->version;
}

int patch_apply(struct patch *patch) {
    struct job job = {.patch = patch,
                      .runner = patch->loader->runner,
                      .type = patch->item->entry.chunk.type,
                      .kind = patch->item->kind};
    read_page(&job, slice_of(""), 1);
    int64_t old_version = job.page.version;
    if (job.code == 0 && !patch->item->omits_entries) {
        open_shadow(&job);
    }
    if (job.code == 0 && job.shadow != NULL && job.kind == REDIS_LIST) {
        patch_list(&job);
    } else {
        patch_members(&job);
    }
    finish(&job);
    if (job.shadow != NULL && (job.code == 0 || job.code == PATCH_POSTPONED)) {
        job.shadow->version = job.page.version;
    } else if (job.shadow != NULL) {
        shadows_drop(patch->shadows, job.shadow);
    } else if (job.code == 0) {
        keep_shadow(&job, old_version);
    }
    element_page_free(&job.page);
    buffer_free(&job.pending);
    buffer_free(&job.state);
    return job.code;
}
