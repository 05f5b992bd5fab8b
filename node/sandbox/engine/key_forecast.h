/* Predicts the keys that a large script is about to use, so that they can share a round trip.
 *
 * Such a script typically reads a list of IDs, and then builds keys such as "jobs:ID:logs" from
 * each. If a key contains an element of the latest long reply, the neighboring elements will
 * probably appear in the same place. A wrong forecast only fetches rows in vain. */
#pragma once

#include "base/hash_table.h"
#include "node/machine/codec/command.h"

/* A zero-initialized forecast is empty. */
struct key_forecast {
    struct buffer reply;
    struct forecast_id *ids;
    uint32_t n_ids;
    struct hash_table by_text; /* built on first use */
};

struct key_pattern {
    struct slice prefix;
    struct slice suffix;
    uint32_t position; /* of the key's own ID in the list */
};

/* Remembers the result if it is a long list. */
void key_forecast_observe(struct key_forecast *forecast, const struct result *result);
/* Returns false if the key contains no ID. The pattern points into the key. */
bool key_forecast_match(struct key_forecast *forecast, struct slice key,
                        struct key_pattern *pattern);
/* Sets `key` for the ID at `position`. Returns false if there is no such ID or no valid key. */
bool key_forecast_build(const struct key_forecast *forecast, const struct key_pattern *pattern,
                        uint32_t position, struct buffer *key);
void key_forecast_clear(struct key_forecast *forecast);
