#include "node/http/server/link.h"

#include "node/http/server/fiber.h"
#include "os/clock.h"
#include "protocol/resp.h"

void link_send(struct link *link, unsigned argc, const struct slice *argv) {
    resp_write_array(&link->output, argc);
    for (unsigned i = 0; i < argc; i++) {
        resp_write_bulk(&link->output, argv[i]);
    }
}

void link_send_words(struct link *link, unsigned argc, const char *const *words) {
    resp_write_array(&link->output, argc);
    for (unsigned i = 0; i < argc; i++) {
        resp_write_bulk(&link->output, slice_of(words[i]));
    }
}

static bool take_reply(struct link *link, struct slice *reply) {
    if (link->consumed == link->input.size) {
        buffer_free(&link->input);
        link->consumed = 0;
        return false;
    }
    const uint8_t *start = link->input.data + link->consumed;
    size_t size = reply_size(slice_make(start, link->input.size - link->consumed));
    if (size == SIZE_MAX) {
        link->state = TUNNEL_ENDED;
        return false;
    }
    *reply = slice_make(start, size);
    link->consumed += size;
    return size > 0;
}

bool link_receive(struct link *link, uint64_t wait_ms, struct slice *reply) {
    ASSERT(link->tunnel != NULL);
    fiber_yield_if_due();
    uint64_t until_ms = clock_coarse_ms() + wait_ms;
    while (!take_reply(link, reply)) {
        if (link->state != TUNNEL_OPEN) {
            return false;
        }
        size_t before = link->input.size;
        tunnel_send(link->tunnel, &link->output);
        link->state = tunnel_receive(link->tunnel, &link->input);
        if (link->state == TUNNEL_OPEN && link->input.size == before && !fiber_wait(until_ms)) {
            return false;
        }
    }
    return true;
}

void link_close(struct link *link) {
    if (link->tunnel != NULL) {
        tunnel_close(link->tunnel);
    }
    buffer_free(&link->output);
    buffer_free(&link->input);
    *link = (struct link){0};
}
