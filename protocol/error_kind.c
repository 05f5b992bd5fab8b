#include "protocol/error_kind.h"

/* The switch has no default, so the compiler demands a decision for each new code. */
enum error_kind error_kind_of(enum error_code code) {
    switch (code) {
    case ERROR_TOOBIG:
    case ERROR_QUOTA:
        return ERROR_KIND_LIMIT;
    case ERROR_NOMEM:
    case ERROR_NOSPACE:
    case ERROR_BUSY:
    case ERROR_NOLEADER:
    case ERROR_UNCERTAIN:
    case ERROR_STALE:
    case ERROR_NOAUTH:
    case ERROR_NOPERM:
    case ERROR_NOSESSION:
    case ERROR_FORGOTTEN:
    case ERROR_WRONGPASS:
    case ERROR_NOPROJECT:
        return ERROR_KIND_RESTRICTION;
    case ERROR_NONE:
    case ERROR_GENERIC:
    case ERROR_IO:
    case ERROR_CORRUPT:
    case ERROR_INVALID:
    case ERROR_MISMATCH:
    case ERROR_LOCKED:
    case ERROR_VERSION:
    case ERROR_SYNTAX:
    case ERROR_MISSING:
    case ERROR_ELSEWHERE:
    case ERROR_WRONGTYPE:
    case ERROR_NOGROUP:
    case ERROR_BUSYGROUP:
    case ERROR_INVALIDOBJ:
        break;
    }
    return ERROR_KIND_ORDINARY;
}

enum error_code error_code_of_text(struct slice text) {
#define ERROR_CODE(symbol, ...) symbol,
    static const enum error_code codes[] = {ERROR_LIST(ERROR_CODE)};
#undef ERROR_CODE
    struct slice prefix = slice_cut(&text, ' ');
    for (size_t i = 0; i < sizeof codes / sizeof codes[0]; i++) {
        if (slice_equal(prefix, slice_of(error_prefix(codes[i])))) {
            return codes[i];
        }
    }
    return ERROR_NONE;
}

enum error_kind error_kind_implied_by(struct slice reply) {
    if (reply.size == 0 || reply.data[0] != '-') {
        return ERROR_KIND_ORDINARY;
    }
    return error_kind_of(error_code_of_text(slice_make(reply.data + 1, reply.size - 1)));
}
