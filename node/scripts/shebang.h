/* The first line of a script that begins with "#!": its engine, and flags that it has for Redis.
 *
 *   #!lua flags=no-writes,allow-stale
 *
 * Pure. */
#pragma once

#include <stdbool.h>

#include "base/bytes.h"
#include "base/error.h"

struct shebang {
    size_t size;    /* of the line without its end, 0: the script has none */
    bool no_writes; /* the script does not write, and so may be called by EVAL_RO */
};

/* Answers errors in Redis's words. */
enum error_code shebang_read(struct slice script, struct shebang *shebang, struct error *error);
