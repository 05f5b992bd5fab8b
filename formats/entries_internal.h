/* Shared by entries.c, which reads, and the other entries_*.c files. */
#pragma once

#include "formats/entries.h"

/* Members of the first and the last line. */
#define ENTRIES_HEADER "invoke_kv_lines"
#define ENTRIES_END "invoke_kv_end"

/* If the text starts like a response of etcd or of the HTTP API, whose top-level members are not
 * keys, returns a message that explains how to extract the entries. Otherwise returns NULL. */
const char *entries_response_advice(struct slice text);

/* --- collections and databases. The functions that parse return NULL or an error message. --- */

struct typed_line {
    struct chunk chunk;
    uint64_t database;
    struct slice elements; /* raw JSON */
    unsigned seen;         /* a bit for each member */
};

/* Clears *is_known for a member that describes neither a collection nor a database. */
const char *typed_line_parse_member(struct typed_line *line, struct slice name, struct slice value,
                                    bool *is_known);
bool typed_line_is_collection(const struct typed_line *line);
/* Decodes the elements into entries->value. */
const char *typed_line_decode(struct entries *entries, const struct typed_line *line);
/* Fails if the entry, which is zeroed at the end of the file, interrupts a collection. */
enum error_code entries_track_chunk(struct entries *entries, const struct entry *entry,
                                    struct error *error);

/* --- what `wrangler kv bulk get` prints: {"key": value, ...}, or that as a member "values" --- */

/* Whether a text begins with wrangler's name. */
bool is_wrangler_format(struct slice text);
/* Whether a text ends with the line that wrangler prints after its JSON. */
bool wrangler_has_trailer(struct slice text);
/* Returns true if the member contains the entries, which wrangler_next_inner() then returns. */
bool wrangler_open_inner(struct entries *entries, const struct entry *member);
bool wrangler_next_inner(struct entries *entries, struct entry *entry);
/* Decodes the entry's JSON value: a string, null (*found is false), or either of them inside
 * {"value": ...}. Returns NULL, or an error message for anything else. */
const char *wrangler_parse_value(struct entries *entries, struct entry *entry, bool *found);
