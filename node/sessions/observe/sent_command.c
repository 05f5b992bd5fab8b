#include "node/sessions/observe/sent_command.h"

#include <assert.h>
#include <stdio.h>

#include "node/history/slow_log.h"
#include "node/sessions/auth/redaction.h"

static_assert(SENT_WORD_BYTES > SLOW_LOG_ARG_BYTES + CREDENTIAL_SIZE_MAX,
              "a copy includes the end of every secret that begins in the visible part");

static const char redacted[] = "(redacted)";

unsigned sent_command_once_position(unsigned argc, const struct slice *argv) {
    unsigned at = argc > 3 && slice_equal_nocase(argv[3], "DONE") ? 5 : 3;
    return argc > at && slice_equal_nocase(argv[at], "AFTER") ? at + 2 : at;
}

struct sent_command sent_command_unwrap(struct sent_command once) {
    unsigned at = sent_command_once_position(once.argc, once.argv);
    const struct verb *verb = at < once.argc ? verb_find(once.argv[at]) : NULL;
    if (verb == NULL) {
        return once;
    }
    struct sent_command inner = {.argc = once.argc - at, .argv = once.argv + at};
    inner.verb = verb_resolve_subcommand(verb, inner.argc, inner.argv);
    return inner;
}

bool sent_command_is_setup(const struct session *session, const struct verb *verb) {
    const unsigned context = VERB_CONNECTION | VERB_CONTROL | VERB_SUBSCRIBED;
    return (session->is_http || session->parent != NULL) && verb != NULL &&
           ((verb->flags & context) == VERB_CONNECTION || strcmp(verb->name, "client|info") == 0);
}

bool sent_command_is_probe(struct sent_command sent) {
    return sent.argc > 1 && slice_equal_nocase(sent.argv[0], "CLIENT") &&
           slice_equal_nocase(sent.argv[1], "MAINT_NOTIFICATIONS");
}

/* ---- copies ---- */

static size_t copied_size(size_t size) {
    return size < SENT_WORD_BYTES ? size : SENT_WORD_BYTES;
}

void sent_command_copy_words(struct buffer *copy, struct sent_command sent) {
    resp_write_array(copy, sent.argc);
    for (unsigned i = 0; i < sent.argc && i < SLOW_LOG_ARGS_MAX; i++) {
        resp_write_bulk_header(copy, sent.argv[i].size);
        buffer_append(copy, sent.argv[i].data, copied_size(sent.argv[i].size));
        buffer_append(copy, "\r\n", 2);
    }
}

static size_t read_header(struct reader *copy) {
    struct slice line = slice_cut(&copy->rest, '\n');
    size_t number = 0;
    for (size_t i = 1; i + 1 < line.size; i++) {
        number = 10 * number + (size_t)(line.data[i] - '0');
    }
    return number;
}

struct sent_command sent_command_read(struct slice copy, const struct verb *verb,
                                      struct slice *argv) {
    struct reader reader = reader_make(copy);
    unsigned argc = (unsigned)read_header(&reader);
    for (unsigned i = 0; i < argc && i < SLOW_LOG_ARGS_MAX; i++) {
        size_t size = read_header(&reader);
        argv[i] = slice_make(reader_take(&reader, copied_size(size) + 2).data, size);
    }
    ASSERT(!reader.failed);
    return (struct sent_command){verb, argc, argv};
}

/* ---- showing ---- */

void display_word(const struct display *display, struct slice word, struct buffer *out) {
    size_t wanted = word.size < display->word_bytes ? word.size : display->word_bytes;
    size_t allowed = redaction_public_size(display->credentials, word, wanted);
    buffer_append(out, word.data, allowed);
    if (allowed < wanted) {
        buffer_put_text(out, redacted);
    } else if (allowed < word.size) {
        buffer_printf(out, "... (%zu more bytes)", word.size - allowed);
    }
}

/* A container stands for an unknown subcommand, whose arguments may be anything. Audited commands
 * can name other projects. */
static unsigned count_public_words(struct sent_command sent) {
    if ((sent.verb->flags &
         (VERB_PRIVATE | VERB_ADMIN | VERB_SERVICE | VERB_AUDITED | VERB_CONTAINER)) == 0) {
        return sent.argc;
    }
    return strchr(sent.verb->name, '|') != NULL ? 2 : 1;
}

uint32_t sent_command_show(struct sent_command sent, const struct display *display,
                           struct buffer *words) {
    unsigned n_public = count_public_words(sent);
    uint32_t n = 0;
    for (; n < n_public && n < display->max_words; n++) {
        buffer_put_u32(words, 0);
        size_t start = words->size;
        display_word(display, sent.argv[n], words);
        bytes_put_u32(words->data + start - sizeof(uint32_t), (uint32_t)(words->size - start));
    }
    if (n == sent.argc) {
        return n;
    }
    char note[40];
    snprintf(note, sizeof note, "... (of %u arguments)", sent.argc - 1);
    buffer_put_bytes(words, slice_of(n_public < sent.argc ? redacted : note));
    return n + 1;
}
