/* Shared by entries.c, which reads, entries_wrangler.c and entries_write.c. */
#pragma once

#include "formats/entries.h"

/* Members of the first and the last line. */
#define ENTRIES_HEADER "invoke_kv_lines"
#define ENTRIES_END "invoke_kv_end"

enum { ENTRIES_LABEL_BYTES = 48, ENTRIES_LABEL_SIZE = 96 };

/* Quotes, truncates and escapes a key for use in a message. Returns `text`. */
const char *entries_label(struct slice key, char text[ENTRIES_LABEL_SIZE]);

/* If the text starts like a response of etcd or of the HTTP API, whose top-level members are not
 * keys, returns a message that explains how to extract the entries. Otherwise returns NULL. */
const char *entries_response_advice(struct slice text);

/* --- what `wrangler kv bulk get` prints: {"key": value, ...}, or that as a member "values" --- */

/* Whether a text begins with wrangler's name. */
bool wrangler_is(struct slice text);
/* Whether a text ends with the line that wrangler prints after its JSON. */
bool wrangler_has_trailer(struct slice text);
/* Returns true if the member contains the entries, which wrangler_next_inner() then returns. */
bool wrangler_open_inner(struct entries *entries, const struct entry *member);
bool wrangler_next_inner(struct entries *entries, struct entry *entry);
/* Decodes the entry's JSON value: a string, null (*found is false), or either of them inside
 * {"value": ...}. Returns NULL, or an error message for anything else. */
const char *wrangler_parse_value(struct entries *entries, struct entry *entry, bool *found);
