#include "node/scripts/recent_texts.h"

#include "base/assert.h"
#include "base/crc32c.h"
#include "base/list.h"
#include "base/mem.h"
#include "node/scripts/messages.h"

/* The cache is direct-mapped: a hash collision evicts the older source. */
enum { CACHE_SLOTS = 1024 };

struct recent_text {
    struct list_node link; /* from the oldest to the newest */
    struct buffer project;
    uint8_t sha[SCRIPT_SHA_SIZE];
    struct buffer text;
};

struct recent_texts {
    size_t most;
    size_t bytes;
    struct list_node all;
    struct recent_text *slots[CACHE_SLOTS];
};

struct recent_texts *recent_texts_new(size_t bytes) {
    struct recent_texts *texts = mem_zalloc(1, sizeof *texts);
    texts->most = bytes;
    list_init(&texts->all);
    return texts;
}

static unsigned cache_slot_of(struct slice project, struct slice sha) {
    ASSERT(sha.size == SCRIPT_SHA_SIZE);
    return crc32c(crc32c(0, project.data, project.size), sha.data, sha.size) % CACHE_SLOTS;
}

static size_t size_of(const struct recent_text *text) {
    return sizeof *text + text->project.size + text->text.size;
}

static void evict(struct recent_texts *texts, struct recent_text *text) {
    texts->slots[cache_slot_of(buffer_slice(&text->project),
                               slice_make(text->sha, sizeof text->sha))] = NULL;
    texts->bytes -= size_of(text);
    list_remove(&text->link);
    buffer_free(&text->project);
    buffer_free(&text->text);
    mem_free(text);
}

static struct recent_text *oldest(const struct recent_texts *texts) {
    return LIST_ENTRY(texts->all.next, struct recent_text, link);
}

void recent_texts_free(struct recent_texts *texts) {
    while (!list_empty(&texts->all)) {
        evict(texts, oldest(texts));
    }
    mem_free(texts);
}

void recent_texts_add(struct recent_texts *texts, struct slice project, struct slice sha,
                      struct slice text) {
    struct slice known;
    if (recent_texts_find(texts, project, sha, &known)) {
        return;
    }
    struct recent_text **slot = &texts->slots[cache_slot_of(project, sha)];
    if (*slot != NULL) {
        evict(texts, *slot);
    }
    struct recent_text *fresh = mem_zalloc(1, sizeof *fresh);
    buffer_append_slice(&fresh->project, project);
    memcpy(fresh->sha, sha.data, sizeof fresh->sha);
    buffer_append_slice(&fresh->text, text);
    list_push(&texts->all, &fresh->link);
    texts->bytes += size_of(fresh);
    *slot = fresh;
    while (texts->bytes > texts->most) {
        evict(texts, oldest(texts));
    }
}

bool recent_texts_find(const struct recent_texts *texts, struct slice project, struct slice sha,
                       struct slice *text) {
    const struct recent_text *found = texts->slots[cache_slot_of(project, sha)];
    if (found == NULL || !slice_equal(slice_make(found->sha, sizeof found->sha), sha) ||
        !slice_equal(buffer_slice(&found->project), project)) {
        return false;
    }
    *text = buffer_slice(&found->text);
    return true;
}
