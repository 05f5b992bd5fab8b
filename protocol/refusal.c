#include "protocol/refusal.h"

static const struct {
    enum error_code code;
    const char *message;
    const char *legacy;
} refusals[] = {
#define REFUSAL(name, number, ...) [number] = {__VA_ARGS__},
#include "protocol/refusals.def"
};
enum { N_REFUSALS = sizeof refusals / sizeof refusals[0] };

enum error_code refusal_code(int64_t id) {
    return id > 0 && id < N_REFUSALS ? refusals[id].code : ERROR_NONE;
}

static struct slice part_of_name(const struct refusal *refusal, bool is_first) {
    struct reader reader = reader_make(refusal->name);
    struct slice first = reader_take(&reader, refusal->numbers[0]);
    return is_first ? first : reader.rest;
}

static void expand(struct buffer *out, const char *format, const struct refusal *refusal) {
    if (refusal->part != 0) {
        buffer_printf(out, "part %u: ", refusal->part);
    }
    for (; *format != '\0'; format++) {
        if (*format != '$' || *++format == '$') {
            buffer_put_u8(out, (uint8_t)*format);
        } else if (*format == 's') {
            buffer_append_slice(out, refusal->name);
        } else if (*format == 'a' || *format == 'b') {
            buffer_append_slice(out, part_of_name(refusal, *format == 'a'));
        } else {
            buffer_put_decimal(out, refusal->numbers[*format == '2']);
        }
    }
}

/* The inverse of expand(), without the part. Returns false unless the whole text matches. */
static bool parse(struct reader text, const char *format, struct refusal *refusal) {
    for (; *format != '\0'; format++) {
        if (*format != '$') {
            if (reader_u8(&text) != (uint8_t)*format) {
                return false;
            }
        } else if (*++format == 's') {
            const struct slice rest = text.rest;
            while (!text.failed && !parse(text, format + 1, refusal)) {
                (void)reader_u8(&text);
            }
            if (!text.failed) {
                refusal->name = slice_make(rest.data, rest.size - text.rest.size);
            }
            return !text.failed;
        } else {
            uint64_t *number = &refusal->numbers[*format == '2'];
            *number = 0;
            while (text.rest.size > 0 && *text.rest.data >= '0' && *text.rest.data <= '9') {
                *number = *number * 10 + reader_u8(&text) - '0';
            }
        }
    }
    return reader_done(&text);
}

static bool decode_legacy(enum error_code code, struct slice text, struct refusal *refusal) {
    if (parse(reader_make(text), "part $1: $s", refusal)) {
        refusal->part = (uint32_t)refusal->numbers[0];
        text = refusal->name;
    }
    for (unsigned id = 1; id < N_REFUSALS; id++) {
        if (refusals[id].code == code && refusals[id].legacy != NULL &&
            parse(reader_make(text), refusals[id].legacy, refusal)) {
            refusal->id = (enum refusal_id)id;
            return true;
        }
    }
    return false;
}

int64_t refusal_encode(struct buffer *out, const struct refusal *refusal, bool is_legacy) {
    if (is_legacy && refusals[refusal->id].legacy != NULL) {
        expand(out, refusals[refusal->id].legacy, refusal);
        return 0;
    }
    buffer_put_u32(out, refusal->part);
    buffer_put_u64(out, refusal->numbers[0]);
    buffer_put_u64(out, refusal->numbers[1]);
    buffer_append_slice(out, refusal->name);
    return refusal->id;
}

void refusal_describe(struct buffer *out, enum error_code code, int64_t id, struct slice data) {
    struct refusal refusal = {.id = (enum refusal_id)id};
    if (id != 0) {
        struct reader reader = reader_make(data);
        refusal.part = reader_u32(&reader);
        refusal.numbers[0] = reader_u64(&reader);
        refusal.numbers[1] = reader_u64(&reader);
        refusal.name = reader.rest;
    } else if (!decode_legacy(code, data, &refusal)) {
        buffer_append_slice(out, data.size > 0 ? data : slice_of(error_describe(code)));
        return;
    }
    expand(out, refusals[refusal.id].message, &refusal);
}
