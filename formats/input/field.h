/* Parsers for fields that several import formats share, in the spellings of common tools. Pure. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"

/* Limits a TTL to the longest that the server accepts, about 285,000 years. Applications use larger
 * numbers, such as Number.MAX_SAFE_INTEGER, to mean "forever". */
int64_t field_clamp_ttl(int64_t ttl_ms);

/* Parses a TTL or a Unix time that is counted in units of `unit_ms`. Fractions and exponents are
 * accepted. *ms is 0 if the text means "no expiry": empty, null, 0 or -1. */
bool field_parse_expiry(struct slice text, int64_t unit_ms, int64_t *ms);

/* Appends the bytes of a raw JSON string that holds standard or URL-safe base64. Padding is
 * optional and line breaks are ignored. */
bool field_decode_base64(struct slice raw, struct buffer *out);
