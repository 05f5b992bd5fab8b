/* The moment that `restore --until` names. */
#pragma once

#include <stdint.h>

#include "base/error.h"

enum { UNTIL_TEXT_SIZE = 64 };
#define UNTIL_LATEST UINT64_MAX

/* "latest"; or a date and a time, as ISO 8601, PostgreSQL (unless it prints dates as numbers whose
 * order nobody can tell) and `date` print them, such as
 *
 *   2026-12-20 14:03:07.25      2026-12-20T13:03:07Z      Sun Dec 20 14:03:07 CET 2026
 *   2026-12-20 14:03:07+01      20261220T140307+0100      Sun, 20 Dec 2026 14:03:07 +0100
 *
 * or the seconds or milliseconds since the Unix epoch. It is in the time zone of this machine,
 * unless it says another. What is not understood to its end is refused, and so is a local time that
 * a clock change skipped or repeated. *ms: since the Unix epoch, or UNTIL_LATEST. */
enum error_code until_parse(const char *text, uint64_t *ms, struct error *error);

/* "2026-12-20 14:03:07.250 UTC", which until_parse() takes. */
void until_format(char text[UNTIL_TEXT_SIZE], uint64_t ms);
