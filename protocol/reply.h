/* The result of a command, independent of the client's protocol. Results travel between nodes and
 * are stored for ONCE, so their encoding is a replicated format. */
#pragma once

#include "protocol/refusal.h"

enum result_kind {
    RESULT_OK = 0,
    RESULT_NIL = 1,
    RESULT_INTEGER = 2,
    RESULT_BULK = 3,
    RESULT_ERROR = 4,    /* `data` is a message, or the parameters of the refusal `integer` */
    RESULT_INTEGERS = 5, /* data holds u64 numbers, little-endian */
    RESULT_ARRAY = 6,    /* data: u32 number of elements, then each, see below */
    RESULT_STATUS = 7,   /* a word in data, such as "string" */
    /* Results of nested commands. data: u32 count, then each: u32 size, encoded result. Errors may
     * be among them, but no RESULT_RESULTS. */
    RESULT_RESULTS = 8,
    RESULT_REPLY = 9, /* data is a whole reply in RESP, for the version that was asked for */
    RESULT_SCRIPT_CONFLICT = 10, /* of a SCRIPT: it had no effect and has to run again */
    RESULT_ELEMENT = 11 /* `data` is a single element, such as a map; needs feature level 5 */
};

/* An element is a u8 tag and the following data. Tags from MAP on need feature level 5. */
enum result_tag {
    RESULT_TAG_NIL = 0,
    RESULT_TAG_BULK = 1,    /* u32+ bytes */
    RESULT_TAG_INTEGER = 2, /* u64 */
    RESULT_TAG_ARRAY = 3,   /* u32 count, then the elements */
    RESULT_TAG_MAP = 4,     /* u32 count, then that many pairs of elements */
    RESULT_TAG_SET = 5,     /* like ARRAY */
    RESULT_TAG_DOUBLE = 6,  /* the u64 bits of an IEEE 754 number */
    RESULT_TAG_NULL_ARRAY = 7,
    /* u32 count, then that many PAIRs. RESP2 has a flat array, and RESP3 an array of arrays. */
    RESULT_TAG_PAIRS = 8,
    RESULT_TAG_PAIR = 9, /* two elements */
    /* u32 count, then that many ENTRYs. RESP2 has an array of arrays, and RESP3 a map. */
    RESULT_TAG_ENTRIES = 10,
    RESULT_TAG_ENTRY = 11,      /* two elements */
    RESULT_TAG_DOUBLE_TEXT = 12 /* like DOUBLE, but a string in RESP3 too */
};

struct result {
    enum result_kind kind;
    enum error_code code;
    int64_t integer;
    struct buffer data; /* owned by the result */
    bool
        is_replay; /* ONCE has returned the result of an earlier attempt; from feature level 5 on */
};

/* A result that borrows its data. */
struct result_view {
    enum result_kind kind;
    enum error_code code;
    int64_t integer;
    struct slice data;
};

void result_free(struct result *result);
struct result_view result_view_of(const struct result *result);
void result_set_error(struct result *result, enum error_code code, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
void result_set_refusal(struct result *result, const struct refusal *refusal, bool is_legacy);
/* The result must have no data. */
static inline void result_set_integer(struct result *result, int64_t integer) {
    result->kind = RESULT_INTEGER;
    result->integer = integer;
}
/* Copies the bytes. */
void result_set_bulk(struct result *result, struct slice bytes);
/* This includes the error reply of a script. */
static inline bool result_is_error(const struct result *result) {
    return result->kind == RESULT_ERROR ||
           (result->kind == RESULT_REPLY && result->data.size > 0 && result->data.data[0] == '-');
}
/* Whether the result is nil, a null array or an empty array. */
bool result_is_empty(const struct result *result);
/* Sets ERROR_ELSEWHERE with the shard's latest completed split. Clients never see this error. */
void result_set_project_moved(struct result *result, unsigned child, uint64_t index);
/* Returns false for any other result. */
bool result_is_project_moved(const struct result *result, unsigned *child, uint64_t *index);
/* Makes `result` an array, to be followed by `count` elements. */
void result_begin_array(struct result *result, uint32_t count);
/* Makes `result` a RESULT_ELEMENT, to be followed by that element. */
void result_begin_element(struct result *result);
/* Adds an ARRAY, MAP, SET, PAIRS or ENTRIES with a count of 0. Returns its position, with which
 * result_close() sets the actual count. */
size_t result_open(struct result *result, enum result_tag tag);
void result_close(struct result *result, size_t position, uint64_t count);
void result_add_pair(struct result *result);
void result_add_entry(struct result *result);
void result_add_nil(struct result *result);
void result_add_bulk(struct result *result, struct slice bytes);
void result_add_integer(struct result *result, int64_t integer);
void result_add_array(struct result *result, uint32_t count);
void result_add_map(struct result *result, uint32_t pairs);
void result_add_set(struct result *result, uint32_t count);
void result_add_double(struct result *result, double number);
void result_add_double_text(struct result *result, double number);
void result_add_null_array(struct result *result);
/* Makes `result` a RESULT_RESULTS, to be followed by `count` elements. */
void result_begin_results(struct result *result, uint32_t count);
/* Copies the element. */
void result_add_result(struct result *result, const struct result *element);
/* Returns the next element of a RESULT_RESULTS. Call it once per element, on a reader that starts
 * after the count. The view points into the results. */
struct result_view result_next(struct reader *elements);
void result_encode(struct buffer *out, const struct result *result);
/* Returns the encoding in the memory of a result that has data, and empties the result. */
struct buffer result_encode_in_place(struct result *result);
/* Decodes all fields but the data, which stays in `bytes`. */
enum error_code result_parse(struct slice bytes, struct result *result, struct slice *data,
                             struct error *error);
/* The result owns a copy of its data. */
enum error_code result_decode(struct slice bytes, struct result *result, struct error *error);

/* Appends the result in RESP `version`, from which the Lua and REST replies are derived. For a
 * RESULT_BULK it writes only the header, so that the caller can move the bytes. */
void render_result(struct buffer *out, const struct result_view *result, int version);

/* These two render a whole result in steps. The struct points into the result. */
struct unrendered {
    struct slice bytes;
    bool needs_line_end; /* after `bytes` */
    struct slice elements;
};
struct unrendered render_begin(struct buffer *out, const struct result_view *result, int version);
/* Continues until `out` has about `limit` bytes. Returns true if nothing remains. */
bool render_more(struct buffer *out, struct unrendered *rest, int version, size_t limit);

/* The bytes of an encoded result besides its data, alone and as an element of a RESULT_RESULTS. */
#define RESULT_HEADER_SIZE (1 + 1 + 8 + 4)
#define RESULT_NESTED_HEADER_SIZE (4 + RESULT_HEADER_SIZE)
