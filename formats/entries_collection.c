/* Parses the members that describe collections and databases, and checks the order of chunks. */
#include <stdio.h>

#include "base/number.h"
#include "formats/entries_internal.h"

static const char *parse_flag(struct slice value, bool *flag) {
    *flag = slice_equal(value, slice_of("true"));
    return *flag || slice_equal(value, slice_of("false"))
               ? NULL
               : "more, discard and torn must be true or false";
}

static const char *parse_type(struct slice value, struct chunk *chunk) {
    struct slice name = value.data[0] == '"' ? slice_make(value.data + 1, value.size - 2) : value;
    chunk->type = element_type_find(name);
    return chunk->type != NULL || slice_equal(name, slice_of("string"))
               ? NULL
               : "type must be string, hash, list, set, zset, stream or queue";
}

enum member { TYPE, DATABASE, CHUNK, MORE, DISCARD, TORN, ELEMENTS, MEMBERS };

static const char *parse_known(struct typed_line *line, enum member member, struct slice value) {
    switch (member) {
    case TYPE:
        return parse_type(value, &line->chunk);
    case DATABASE:
        return number_parse_range(value, 0, LIMIT_DATABASES - 1, &line->database)
                   ? NULL
                   : "db must be 0 to 15";
    case CHUNK:
        return number_parse_range(value, 0, INT64_MAX, &line->chunk.number)
                   ? NULL
                   : "chunk must be an integer of 0 or more";
    case MORE:
        return parse_flag(value, &line->chunk.has_more);
    case DISCARD:
        return parse_flag(value, &line->chunk.is_discarded);
    case TORN:
        return parse_flag(value, &line->chunk.is_torn);
    default:
        line->elements = value;
        return NULL;
    }
}

const char *typed_line_parse_member(struct typed_line *line, struct slice name, struct slice value,
                                    bool *is_known) {
    static const char *const names[MEMBERS] = {"type",    "db",   "chunk",   "more",
                                               "discard", "torn", "elements"};
    unsigned member = 0;
    name = slice_make(name.data + 1, name.size - 2);
    while (member < MEMBERS && !slice_equal(name, slice_of(names[member]))) {
        member++;
    }
    *is_known = member < MEMBERS;
    if (!*is_known || slice_equal(value, slice_of("null"))) {
        return NULL;
    }
    if ((line->seen & 1U << member) != 0) {
        return "duplicate field";
    }
    line->seen |= 1U << member;
    return parse_known(line, (enum member)member, value);
}

bool typed_line_is_collection(const struct typed_line *line) {
    return line->chunk.type != NULL || line->seen >= 1U << CHUNK;
}

static bool continues_previous(const struct entries *entries, const struct typed_line *line) {
    return entries->chunk.has_more && line->chunk.number == entries->chunk.number + 1 &&
           line->chunk.type == entries->chunk.type && line->database == entries->chunk_database &&
           slice_equal(buffer_slice(&entries->key), buffer_slice(&entries->chunk_key));
}

const char *typed_line_decode(struct entries *entries, const struct typed_line *line) {
    const struct chunk *chunk = &line->chunk;
    if (chunk->type == NULL || line->elements.size == 0) {
        return "a collection needs a type and elements";
    }
    if (chunk->number > 0 && !continues_previous(entries, line)) {
        return "the previous chunk of this collection is missing";
    }
    const char *reason = elements_parse_json(line->elements, chunk->type, &entries->value);
    if (reason != NULL) {
        return reason;
    }
    if (chunk->is_discarded && (chunk->has_more || entries->value.size > 0)) {
        return "a chunk with discard must be the last one and have no elements";
    }
    return chunk->number == 0 && entries->value.size == 0 ? "a collection must not be empty" : NULL;
}

enum error_code entries_track_chunk(struct entries *entries, const struct entry *entry,
                                    struct error *error) {
    char label[ENTRIES_LABEL_SIZE];
    if (entries->chunk.has_more && entry->chunk.number == 0) {
        snprintf(entries->reason, sizeof entries->reason,
                 "the last chunk of the collection %s is missing",
                 entries_label(buffer_slice(&entries->chunk_key), label));
        return window_refuse(&entries->window, entries->reason, error);
    }
    entries->chunk = entry->chunk;
    entries->n_torn += entry->chunk.is_torn && !entry->chunk.has_more;
    if (entry->chunk.has_more) {
        entries->chunk_database = entry->database;
        buffer_assign(&entries->chunk_key, entry->key);
    }
    return ERROR_NONE;
}
