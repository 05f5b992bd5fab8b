#include "node/scripts/shebang.h"

enum { SHOWN = 128 };

static enum error_code refuse(struct error *error, const char *what, struct slice word) {
    return error_set(error, ERROR_INVALID, "%s: %.*s", what,
                     (int)(word.size < SHOWN ? word.size : SHOWN), (const char *)word.data);
}

/* The flags for memory, replicas, slots and Upstash's key locks are accepted and have no effect. */
static enum error_code read_flags(struct slice flags, struct shebang *shebang,
                                  struct error *error) {
    static const char *const others[] = {"allow-oom", "allow-stale", "no-cluster",
                                         "allow-cross-slot-keys", "allow-key-locking"};
    bool goes_on = flags.size > 0;
    while (goes_on) {
        size_t before = flags.size;
        struct slice flag = slice_cut(&flags, ',');
        goes_on = before > flag.size; /* a comma followed the flag */
        bool is_known = slice_equal(flag, slice_of("no-writes"));
        shebang->no_writes = shebang->no_writes || is_known;
        for (size_t i = 0; i < sizeof others / sizeof others[0]; i++) {
            is_known = is_known || slice_equal(flag, slice_of(others[i]));
        }
        if (!is_known) {
            return refuse(error, "Unexpected flag in script shebang", flag);
        }
    }
    return ERROR_NONE;
}

enum error_code shebang_read(struct slice script, struct shebang *shebang, struct error *error) {
    static const char option[] = "flags=";
    *shebang = (struct shebang){0};
    if (!slice_has_prefix(script, "#!")) {
        return ERROR_NONE;
    }
    struct slice rest = script;
    struct slice line = slice_cut(&rest, '\n');
    if (line.size == script.size) {
        return error_set(error, ERROR_INVALID, "Invalid script shebang");
    }
    shebang->size = line.size;
    if (line.data[line.size - 1] == '\r') {
        line.size--; /* CRLF line ending */
    }
    struct slice engine = slice_cut(&line, ' ');
    if (!slice_equal(engine, slice_of("#!lua"))) {
        return refuse(error, "Unexpected engine in script shebang", engine);
    }
    while (line.size > 0) {
        struct slice word = slice_cut(&line, ' ');
        enum error_code code = ERROR_NONE;
        if (slice_has_prefix(word, option)) {
            size_t size = sizeof option - 1;
            code = read_flags(slice_make(word.data + size, word.size - size), shebang, error);
        } else if (word.size > 0) {
            code = refuse(error, "Unknown lua shebang option", word);
        }
        if (code != ERROR_NONE) {
            return code;
        }
    }
    return ERROR_NONE;
}
