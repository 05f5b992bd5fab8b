/* A command as its client sent it, and the part of it that the slow log and monitors may show. */
#pragma once

#include "node/sessions/state/session.h"
#include "protocol/commands/table.h"

struct sent_command {
    const struct verb *verb; /* the subcommand if there is one; NULL if it is unknown */
    unsigned argc;
    const struct slice *argv;
};

struct sent_command sent_command_unwrap(struct sent_command once);
/* Returns where the wrapped command begins in the words of a ONCE. That can be beyond `argc`. */
unsigned sent_command_once_position(unsigned argc, const struct slice *argv);

/* Returns the session's pending command, without a prefix of ONCE. */
static inline struct sent_command sent_command_of(const struct session *session) {
    const struct sent_command sent = {session->pending.leaf_verb, session->pending.command.argc,
                                      session->pending.command.argv};
    return sent.verb != NULL && sent.verb->operation == COMMAND_ONCE ? sent_command_unwrap(sent)
                                                                     : sent;
}

/* The HTTP server sets up each request's session with commands that its client has not sent. */
bool sent_command_is_setup(const struct session *session, const struct verb *verb);
/* Libraries test each connection for a feature of Redis Enterprise, and expect an error elsewhere.
 */
bool sent_command_is_probe(struct sent_command sent);

/* ---- keeping a command until it has finished ---- */

/* A copy has the form of a RESP command, but only the first SLOW_LOG_ARGS_MAX words are certain to
 * be there, with at most this many bytes each. */
enum { SENT_WORD_BYTES = 384 };

void sent_command_copy_words(struct buffer *copy, struct sent_command sent);

/* Copies the pending command into an empty buffer, and returns its verb. */
static inline const struct verb *sent_command_copy(struct buffer *copy,
                                                   const struct session *session, bool is_in_once) {
    struct slice wire = session->pending.command.wire;
    if (wire.size > 0 && wire.size <= SENT_WORD_BYTES && !is_in_once) {
        if (__builtin_expect(wire.size > copy->capacity, 0)) {
            buffer_reserve(copy, wire.size);
        }
        copy->size = wire.size;
        memcpy(copy->data, wire.data, wire.size);
        return session->pending.leaf_verb;
    }
    const struct sent_command sent = sent_command_of(session);
    sent_command_copy_words(copy, sent);
    return sent.verb;
}

/* `argv` needs room for SLOW_LOG_ARGS_MAX words. A long word has its original size, so the result
 * is only suitable for sent_command_show() with the limits of the slow log. */
struct sent_command sent_command_read(struct slice copy, const struct verb *verb,
                                      struct slice *argv);

/* ---- showing a command ---- */

struct display {
    unsigned max_words;
    size_t word_bytes;
    const struct credentials *credentials; /* see display_credentials() */
};

/* Returns the file secrets to look for, or NULL. They are not sought in a token's commands, because
 * a tenant could then test guesses without the throttling of logins. */
static inline const struct credentials *display_credentials(const struct session_host *host,
                                                            bool has_token) {
    return has_token ? NULL : host->credentials;
}

/* Appends the text of a word, which is truncated or redacted as necessary. */
void display_word(const struct display *display, struct slice word, struct buffer *out);
/* Appends each word with its u32 size, and returns their number. That is at most max_words, plus
 * one for a note about the omitted words. */
uint32_t sent_command_show(struct sent_command sent, const struct display *display,
                           struct buffer *words);
