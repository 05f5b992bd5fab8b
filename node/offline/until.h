/* Parses and formats the time of `restore --until`. */
#pragma once

#include <stdint.h>

#include "base/error.h"

enum { UNTIL_TEXT_SIZE = 64 };
#define UNTIL_LATEST UINT64_MAX

/* Accepts "latest", a Unix time in seconds or milliseconds, or a date and time as ISO 8601,
 * PostgreSQL (except its ambiguous numeric styles) and `date` print them:
 *
 *   2026-12-20 14:03:07.25      2026-12-20T13:03:07Z      Sun Dec 20 14:03:07 CET 2026
 *   2026-12-20 14:03:07+01      20261220T140307+0100      Sun, 20 Dec 2026 14:03:07 +0100
 *
 * The default time zone is the host's. Trailing text is rejected, and so is a local time that a
 * clock change skipped or repeated. Sets *ms to a Unix time or UNTIL_LATEST. */
enum error_code until_parse(const char *text, uint64_t *ms, struct error *error);

/* "2026-12-20 14:03:07.250 UTC", which until_parse() takes. */
void until_format(char text[UNTIL_TEXT_SIZE], uint64_t ms);
