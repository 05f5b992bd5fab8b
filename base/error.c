#include "base/error.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/errno_text.h"

static const struct {
    const char *prefix;
    const char *description;
} kinds[] = {
#define ERROR_KIND(symbol, number, prefix, description) [symbol] = {prefix, description},
    ERROR_LIST(ERROR_KIND)
#undef ERROR_KIND
};

int error_is_known(int code) {
    return code >= 0 && (size_t)code < sizeof kinds / sizeof kinds[0] && kinds[code].prefix != NULL;
}

const char *error_describe(enum error_code code) {
    return error_is_known((int)code) ? kinds[code].description : "unknown error";
}

const char *error_prefix(enum error_code code) {
    return error_is_known((int)code) ? kinds[code].prefix : "ERR";
}

/* Appends `text` to the NUL-terminated `message`, truncating it if necessary. */
static void message_append(char message[ERROR_MESSAGE_SIZE], const char *text) {
    size_t used = strlen(message);
    size_t room = ERROR_MESSAGE_SIZE - 1 - used;
    size_t size = strnlen(text, room);
    memcpy(message + used, text, size);
    message[used + size] = '\0';
}

/* Callers format into a temporary buffer, because the arguments may point into error->message. */
static void message_format(char message[ERROR_MESSAGE_SIZE], const char *format, va_list args) {
    if (vsnprintf(message, ERROR_MESSAGE_SIZE, format, args) < 0) {
        message[0] = '\0';
    }
}

enum error_code error_set(struct error *error, enum error_code code, const char *format, ...) {
    if (error == NULL) {
        return code;
    }
    char message[ERROR_MESSAGE_SIZE];
    va_list args;
    va_start(args, format);
    message_format(message, format, args);
    va_end(args);
    error->code = code;
    memcpy(error->message, message, sizeof message);
    return code;
}

static enum error_code code_of_errno(int errnum) {
    switch (errnum) {
    case ENOSPC:
    case EDQUOT:
        return ERROR_NOSPACE;
    case ENOMEM:
        return ERROR_NOMEM;
    default:
        return ERROR_IO;
    }
}

enum error_code error_set_errno(struct error *error, int errnum, const char *format, ...) {
    enum error_code code = code_of_errno(errnum);
    if (error == NULL) {
        return code;
    }
    char message[ERROR_MESSAGE_SIZE];
    char reason[128];
    va_list args;
    va_start(args, format);
    message_format(message, format, args);
    va_end(args);
    message_append(message, ": ");
    message_append(message, errno_text(errnum, reason, sizeof reason));
    error->code = code;
    memcpy(error->message, message, sizeof message);
    return code;
}

enum error_code error_wrap(struct error *error, const char *format, ...) {
    if (error == NULL) {
        return ERROR_GENERIC;
    }
    char message[ERROR_MESSAGE_SIZE];
    va_list args;
    va_start(args, format);
    message_format(message, format, args);
    va_end(args);
    message_append(message, ": ");
    message_append(message, error->message);
    memcpy(error->message, message, sizeof message);
    return error->code;
}
