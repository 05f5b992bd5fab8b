#include "formats/transfer/page.h"

#include <inttypes.h>
#include <stdio.h>

void element_page_request(struct runner *runner, struct slice key, struct slice cursor,
                          uint64_t count) {
    char number[24];
    snprintf(number, sizeof number, "%" PRIu64, count);
    const struct slice argv[] = {slice_of("ELEMENTS"), key,   slice_of("COUNT"), slice_of(number),
                                 slice_of("FROM"),     cursor};
    runner->add(runner, cursor.size > 0 ? 6 : 4, argv);
}

static uint32_t receive_count(struct runner *runner) {
    struct runner_result array = runner->next(runner);
    return array.type == RUNNER_ARRAY ? (uint32_t)array.integer : 0;
}

struct slice element_page_receive(struct runner *runner, struct element_page *page) {
    struct runner_result reply = runner->next(runner);
    page->version = 0;
    page->next.size = 0;
    page->elements.size = 0;
    if (reply.type != RUNNER_ARRAY) {
        return reply.type == RUNNER_ERROR ? reply.text : slice_of("");
    }
    struct slice type = runner->next(runner).text;
    page->type = element_type_find(type);
    if (page->type == NULL && !slice_equal(type, slice_of("string"))) {
        return slice_of("ERR the key has a type that this release does not know");
    }
    page->version = runner->next(runner).integer;
    page->ttl_ms = runner->next(runner).integer;
    page->length = runner->next(runner).integer;
    for (uint32_t n = receive_count(runner); n > 0; n--) {
        uint32_t n_cells = receive_count(runner);
        buffer_put_u32(&page->elements, n_cells);
        for (; n_cells > 0; n_cells--) {
            buffer_put_bytes(&page->elements, runner->next(runner).text);
        }
    }
    struct runner_result next = runner->next(runner);
    if (next.type == RUNNER_STRING) {
        buffer_assign(&page->next, next.text);
    }
    return slice_of("");
}

const struct element_type *element_page_type(const struct element_page *page) {
    static const struct element_type string = {.name = "string", .n_cells = 1};
    return page->type != NULL ? page->type : &string;
}

void element_page_free(struct element_page *page) {
    buffer_free(&page->next);
    buffer_free(&page->elements);
}
