/* Converts a Redis stream to the elements that XRESTORE takes. It uses only commands of Redis 5. */
#include <inttypes.h>
#include <stdio.h>

#include "base/number.h"
#include "client/cli/redis/redis_pager.h"
#include "os/clock.h"

enum { ID_SIZE = 48 };

static int64_t integer_or(const redisReply *reply, int64_t fallback) {
    return reply->type == REDIS_REPLY_INTEGER ? reply->integer : fallback;
}

/* Converts an idle time to the Unix time at which it began. */
static struct slice idle_since(char text[PAGER_NUMBER_SIZE], const redisReply *idle) {
    int64_t now_ms = (int64_t)clock_wall_ms();
    int64_t idle_ms = idle->integer > 0 ? idle->integer : 0;
    return pager_number(text, now_ms > idle_ms ? now_ms - idle_ms : 0);
}

/* Computes the ID after that of the page's last row. Returns false if there is none. */
static bool advance(char start[ID_SIZE], const redisReply *page) {
    struct slice sequence_text =
        redis_text(pager_element(pager_element(page, page->elements - 1), 0));
    struct slice time_text = slice_cut(&sequence_text, '-');
    uint64_t time, sequence;
    if (!number_take_digits(&time_text, &time) || !number_take_digits(&sequence_text, &sequence)) {
        return false;
    }
    snprintf(start, ID_SIZE, "%" PRIu64 "-%" PRIu64, time + (sequence == UINT64_MAX), sequence + 1);
    return time < UINT64_MAX || sequence < UINT64_MAX;
}

static void put_entry(struct buffer *elements, const redisReply *row) {
    const redisReply *cells = pager_element(row, 1);
    buffer_put_u32(elements, (uint32_t)(2 + cells->elements));
    buffer_put_bytes(elements, slice_of("entry"));
    buffer_put_bytes(elements, redis_text(pager_element(row, 0)));
    for (size_t i = 0; i < cells->elements; i++) {
        buffer_put_bytes(elements, redis_text(cells->element[i]));
    }
}

static void put_pending(struct buffer *elements, struct slice group, const redisReply *row) {
    char time[PAGER_NUMBER_SIZE], count[PAGER_NUMBER_SIZE];
    const struct slice cells[] = {slice_of("pending"),
                                  group,
                                  redis_text(pager_element(row, 0)),
                                  redis_text(pager_element(row, 1)),
                                  idle_since(time, pager_element(row, 2)),
                                  pager_number(count, pager_element(row, 3)->integer)};
    elements_append(elements, 6, cells);
}

/* Reads a group's pending entries, or the stream's entries if `group` is NULL. The upper bound
 * keeps a busy producer from prolonging the loop. */
static void read_range(struct pager *pager, const struct slice *group, struct slice last_id) {
    struct slice key = pager->item->entry.key;
    char start[ID_SIZE] = "-";
    for (bool has_more = true; has_more;) {
        char number[PAGER_NUMBER_SIZE];
        struct slice count = pager_number(number, pager->count);
        redisReply *page = pager_call(
            pager, 6,
            group != NULL ? (const struct slice[]){slice_of("XPENDING"), key, *group,
                                                   slice_of(start), last_id, count}
                          : (const struct slice[]){slice_of("XRANGE"), key, slice_of(start),
                                                   last_id, slice_of("COUNT"), count});
        for (size_t i = 0; page != NULL && i < page->elements; i++) {
            if (group != NULL) {
                put_pending(&pager->item->elements, *group, page->element[i]);
            } else {
                put_entry(&pager->item->elements, page->element[i]);
            }
        }
        has_more = page != NULL && (int64_t)page->elements == pager->count && advance(start, page);
        freeReplyObject(page);
        pager_emit(pager);
    }
}

static void read_group(struct pager *pager, const redisReply *group) {
    struct buffer *elements = &pager->item->elements;
    char number[PAGER_NUMBER_SIZE];
    struct slice name = redis_text(pager_field(group, "name"));
    const struct slice cells[] = {
        slice_of("group"), name, redis_text(pager_field(group, "last-delivered-id")),
        pager_number(number, integer_or(pager_field(group, "entries-read"), -1))};
    elements_append(elements, 4, cells);
    const struct slice argv[] = {slice_of("XINFO"), slice_of("CONSUMERS"), pager->item->entry.key,
                                 name};
    redisReply *consumers = pager_call(pager, 4, argv);
    for (size_t i = 0; consumers != NULL && i < consumers->elements; i++) {
        const redisReply *row = consumers->element[i];
        const struct slice consumer[] = {slice_of("consumer"), name,
                                         redis_text(pager_field(row, "name")),
                                         idle_since(number, pager_field(row, "idle"))};
        elements_append(elements, 4, consumer);
    }
    freeReplyObject(consumers);
    read_range(pager, &name, slice_of("+"));
}

void redis_stream_read(struct pager *pager) {
    struct slice argv[] = {slice_of("XINFO"), slice_of("STREAM"), pager->item->entry.key};
    redisReply *info = pager_call(pager, 3, argv);
    if (info == NULL) {
        return;
    }
    char number[PAGER_NUMBER_SIZE];
    struct slice last_id = redis_text(pager_field(info, "last-generated-id"));
    struct slice deleted_id = redis_text(pager_field(info, "max-deleted-entry-id"));
    int64_t n_added =
        integer_or(pager_field(info, "entries-added"), pager_field(info, "length")->integer);
    const struct slice cells[] = {slice_of("stream"), last_id, pager_number(number, n_added),
                                  deleted_id.size > 0 ? deleted_id : slice_of("0-0")};
    elements_append(&pager->item->elements, 4, cells);
    if (pager->item->omits_entries) {
        pager_emit(pager);
    } else {
        read_range(pager, NULL, last_id);
    }
    freeReplyObject(info);
    argv[1] = slice_of("GROUPS");
    redisReply *groups = pager_call(pager, 3, argv);
    for (size_t i = 0; groups != NULL && i < groups->elements; i++) {
        read_group(pager, groups->element[i]);
    }
    freeReplyObject(groups);
}
