#include "tests/unit/node/machine/generated/replies.h"

#include <stdlib.h>

#include "tests/unit/node/machine/generated/coverage.h"
#include "tests/unit/test.h"

struct parsed_reply {
    bool is_error;
    struct slice text; /* of an error, of a bulk string, or of an array's first element */
    struct slice elements;
};

static struct parsed_reply take_reply(struct reader *replies) {
    struct slice line = slice_cut(&replies->rest, '\n');
    ASSERT(line.size >= 2);
    long count = strtol((const char *)line.data + 1, NULL, 10);
    struct parsed_reply reply = {.is_error = line.data[0] == '-'};
    if (reply.is_error) {
        reply.text = slice_make(line.data + 1, line.size - 2);
        if (slice_contains(line, "internal error")) {
            fail_msg("%.*s", (int)line.size, line.data);
        }
    } else if (line.data[0] == '$' && count >= 0) {
        reply.text = reader_take(replies, (size_t)count);
        (void)reader_take(replies, 2);
    } else if (line.data[0] == '*' && count > 0) {
        reply.elements = replies->rest;
        reply.text = take_reply(replies).text;
        while (--count > 0) {
            (void)take_reply(replies);
        }
        reply.elements.size -= replies->rest.size;
    }
    return reply;
}

static struct slice note_reply(struct generator *generator, unsigned at, struct reader *replies) {
    const struct parsed_reply reply = take_reply(replies);
    generator_note_reply(generator, at, reply.is_error, reply.text);
    if (!reply.is_error) {
        coverage_note_success(generator->commands[at].verb, generator->commands[at].form);
    }
    return reply.elements;
}

void replies_check(struct generator *generator, struct slice replies) {
    struct reader reader = reader_make(replies);
    unsigned n_queued = 0;
    for (unsigned i = 0; i < generator->n_commands; i++) {
        if (generator->commands[i].form == FORM_IN_MULTI) {
            (void)take_reply(&reader);
            n_queued++;
            continue;
        }
        struct reader results = reader_make(note_reply(generator, i, &reader));
        for (; n_queued > 0 && results.rest.size > 0; n_queued--) {
            (void)note_reply(generator, i - n_queued, &results);
        }
        n_queued = 0;
    }
    assert_true(reader_done(&reader));
}
