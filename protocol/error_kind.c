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
