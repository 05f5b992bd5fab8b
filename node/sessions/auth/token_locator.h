/* Lets a client sign in with a token alone, without the name of its project.
 *
 * The secret of a project token begins with a locator of 12 hexadecimal digits, which leaves 180
 * random bits. It ends in a character that base64url never produces there, so a token from an
 * earlier release is never taken to have one. The locator grants nothing: it only tells a node
 * where to check the token, and the stored hash covers it. */
#pragma once

#include "node/sessions/auth/credentials.h"

struct token_locator {
    unsigned slot;
    uint32_t name_hash; /* the low bits of digest_seed() */
};

/* Changes the text that token_text_write() has produced. */
void token_locator_write(char text[TOKEN_TEXT_SIZE + 1], struct slice project);
/* Returns false unless the text is a token with a locator. */
bool token_locator_read(struct slice text, struct token_locator *locator);
bool token_locator_matches(const struct token_locator *locator, struct slice project);
