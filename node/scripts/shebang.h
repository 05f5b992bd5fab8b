/* Parses a script's optional first line, which names its engine and Redis flags:
 *
 *   #!lua flags=no-writes,allow-stale */
#pragma once

#include <stdbool.h>

#include "base/bytes.h"
#include "base/error.h"

struct shebang {
    size_t size;    /* length without the newline, or 0 if there is no shebang */
    bool no_writes; /* the script does not write, and so may be called by EVAL_RO */
};

/* Error messages match those of Redis. */
enum error_code shebang_read(struct slice script, struct shebang *shebang, struct error *error);
