/* The result of a command, independent of the client's protocol. Results travel between nodes and
 * are stored for ONCE, so their encoding is a replicated format. */
#pragma once

#include "base/bytes.h"
#include "base/error.h"

enum result_kind {
    RESULT_OK = 0,
    RESULT_NIL = 1,
    RESULT_INTEGER = 2,
    RESULT_BULK = 3,
    RESULT_ERROR = 4,    /* code, and the text in data without the RESP prefix */
    RESULT_INTEGERS = 5, /* data holds u64 numbers, little-endian */
    RESULT_ARRAY = 6,    /* data: u32 number of elements, then each, see below */
    RESULT_STATUS = 7,   /* a word in data, such as "string" */
    /* Results of nested commands. data: u32 count, then each: u32 size, encoded result. Errors may
     * be among them, but no RESULT_RESULTS. */
    RESULT_RESULTS = 8,
    RESULT_REPLY = 9, /* data is a whole reply in RESP, for the version that was asked for */
    RESULT_LOST = 10  /* of a SCRIPT: it had no effect and has to run again */
};

/* An element of a RESULT_ARRAY:
 *
 *     u8   tag
 *     ...  NIL: nothing; BULK: u32+ bytes; INTEGER: u64; ARRAY: u32 number of elements, which
 *          follow */
enum result_tag {
    RESULT_TAG_NIL = 0,
    RESULT_TAG_BULK = 1,
    RESULT_TAG_INTEGER = 2,
    RESULT_TAG_ARRAY = 3
};

struct result {
    enum result_kind kind;
    enum error_code code;
    int64_t integer;
    struct buffer data; /* owned by the result */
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
/* Sets ERROR_ELSEWHERE with the shard's latest completed split. Clients never see this error. */
void result_set_elsewhere(struct result *result, unsigned child, uint64_t index);
/* Returns false for any other result. */
bool result_is_elsewhere(const struct result *result, unsigned *child, uint64_t *index);
/* Makes `result` an array, to be followed by `count` elements. */
void result_begin_array(struct result *result, uint32_t count);
void result_add_nil(struct result *result);
void result_add_bulk(struct result *result, struct slice bytes);
void result_add_integer(struct result *result, int64_t integer);
void result_add_array(struct result *result, uint32_t count);
/* Makes `result` a RESULT_RESULTS, to be followed by `count` elements. */
void result_begin_results(struct result *result, uint32_t count);
/* Copies the element. */
void result_add_result(struct result *result, const struct result *element);
/* Returns the next element of a RESULT_RESULTS. Call it once per element, on a reader that starts
 * after the count. The view points into the results. */
struct result_view result_next(struct reader *elements);
void result_encode(struct buffer *out, const struct result *result);
/* The result owns a copy of its data. */
enum error_code result_decode(struct slice bytes, struct result *result, struct error *error);
