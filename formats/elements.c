#include "formats/elements.h"

#include <ctype.h>

#include "base/json.h"
#include "base/number.h"
#include "formats/input/field.h"

enum { COMMAND_ELEMENTS_MAX = 1000, COMMAND_BYTES_MAX = 128 * 1024, ELEMENT_OVERHEAD_BYTES = 8 };

const struct element_type *element_type_find(struct slice name) {
    static const struct element_type types[] = {
        {"hash", "HSET", 2, false},       {"list", "RPUSH", 1, false},
        {"set", "SADD", 1, false},        {"zset", "ZADD", 2, true},
        {"stream", "XRESTORE", 0, false}, {"queue", "QRESTORE", 9, false}};
    for (size_t i = 0; i < sizeof types / sizeof types[0]; i++) {
        if (slice_equal(name, slice_of(types[i].name))) {
            return &types[i];
        }
    }
    return NULL;
}

void elements_append(struct buffer *elements, uint32_t n_cells, const struct slice *cells) {
    buffer_put_u32(elements, n_cells);
    for (uint32_t i = 0; i < n_cells; i++) {
        buffer_put_bytes(elements, cells[i]);
    }
}

bool elements_next(struct slice *elements, struct element_view *element) {
    struct reader reader = reader_make(*elements);
    *element = (struct element_view){.n_cells = reader_u32(&reader)};
    for (uint32_t i = 0; i < element->n_cells; i++) {
        struct slice cell = reader_bytes(&reader);
        if (i < ELEMENT_VIEW_CELLS) {
            element->cells[i] = cell;
        }
    }
    element->encoded = slice_make(elements->data, elements->size - reader.rest.size);
    *elements = reader.rest;
    return !reader.failed;
}

static void measure_element(struct reader *reader, struct elements_totals *totals) {
    totals->n_elements++;
    totals->bytes += ELEMENT_OVERHEAD_BYTES;
    for (uint32_t n = reader_u32(reader); n > 0; n--) {
        size_t size = reader_bytes(reader).size;
        totals->n_cells++;
        totals->bytes += size;
        totals->largest_cell = size > totals->largest_cell ? size : totals->largest_cell;
    }
    ASSERT(!reader->failed);
}

struct elements_totals elements_measure(struct slice elements) {
    struct elements_totals totals = {0};
    for (struct reader reader = reader_make(elements); !reader_done(&reader);) {
        measure_element(&reader, &totals);
    }
    return totals;
}

struct slice elements_take_batch(struct slice *elements) {
    struct slice all = *elements;
    struct reader reader = reader_make(all);
    struct elements_totals totals = {0};
    while (!reader_done(&reader) && totals.n_elements < COMMAND_ELEMENTS_MAX) {
        measure_element(&reader, &totals);
        if (totals.n_elements > 1 && all.size - reader.rest.size > COMMAND_BYTES_MAX) {
            break;
        }
        *elements = reader.rest;
    }
    return slice_make(all.data, all.size - elements->size);
}

/* --- JSON ------------------------------------------------------------------------------------- */

static void put_cell(struct buffer *out, struct slice cell) {
    json_put_name(out, NULL);
    if (utf8_is_valid(cell)) {
        json_append_string(out, cell);
        return;
    }
    buffer_put_text(out, "{\"base64\":\"");
    base64_encode(cell, out);
    buffer_put_text(out, "\"}");
}

void elements_put_json(struct buffer *out, const struct element_type *type, struct slice elements) {
    json_open(out, "elements", '[');
    for (struct reader reader = reader_make(elements); !reader_done(&reader);) {
        if (type->n_cells != 1) {
            json_open(out, NULL, '[');
        }
        for (uint32_t n = reader_u32(&reader); n > 0; n--) {
            put_cell(out, reader_bytes(&reader));
        }
        if (type->n_cells != 1) {
            json_close(out, ']');
        }
    }
    json_close(out, ']');
}

static bool decode_cell(struct slice json, struct buffer *out) {
    if (json.data[0] == '"') {
        return json_decode_string(json, out);
    }
    if (json.data[0] == '-' || isdigit(json.data[0])) {
        buffer_append_slice(out, json);
        return true;
    }
    struct json_cursor cursor = json_cursor_make(json, true);
    struct slice name, value;
    return json.data[0] == '{' && json_next_member(&cursor, &name, &value) &&
           slice_equal(name, slice_of("\"base64\"")) && field_decode_base64(value, out) &&
           !json_next_member(&cursor, &name, &value);
}

static const char *parse_cell(struct slice json, bool is_score, struct buffer *out) {
    buffer_put_u32(out, 0);
    size_t start = out->size;
    if (!decode_cell(json, out)) {
        return "an element must consist of valid Unicode strings, numbers or {\"base64\": \"...\"}";
    }
    struct slice cell = slice_make(out->data + start, out->size - start);
    long double score;
    bytes_put_u32(out->data + start - sizeof(uint32_t), (uint32_t)cell.size);
    return !is_score || number_parse_float(cell, &score) ? NULL : "a score is not a number";
}

static const char *parse_element(struct slice json, const struct element_type *type,
                                 struct buffer *out) {
    size_t start = out->size;
    buffer_put_u32(out, 1);
    if (type->n_cells == 1) {
        return parse_cell(json, false, out);
    }
    struct json_cursor cursor = json_cursor_make(json, true);
    struct slice cell;
    uint32_t n_cells = 0;
    for (; json.data[0] == '[' && json_next_element(&cursor, &cell); n_cells++) {
        const char *reason = parse_cell(cell, type->has_score && n_cells == 1, out);
        if (reason != NULL) {
            return reason;
        }
    }
    bytes_put_u32(out->data + start, n_cells);
    return n_cells > 0 && (type->n_cells == 0 || n_cells == type->n_cells)
               ? NULL
               : "an element is not an array of the length that its type requires";
}

const char *elements_parse_json(struct slice json, const struct element_type *type,
                                struct buffer *elements) {
    struct json_cursor cursor = json_cursor_make(json, true);
    struct slice element;
    const char *reason = json.data[0] == '[' ? NULL : "elements must be an array";
    elements->size = 0;
    while (reason == NULL && json_next_element(&cursor, &element)) {
        reason = parse_element(element, type, elements);
    }
    return reason;
}
