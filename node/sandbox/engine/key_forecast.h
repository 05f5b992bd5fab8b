/* Predicts the keys that a large script is about to use, so that they can share a round trip.
 *
 * Such a script typically reads a list of IDs, and then builds keys such as "jobs:ID:logs" from
 * each. If a key contains an element of the latest long reply, the neighboring elements will
 * probably appear in the same place.
 *
 * The script may also read a *reference* from each of those keys, such as the ID of a job's parent,
 * and build further keys from it. A wrong forecast only fetches rows in vain. */
#pragma once

#include "node/machine/codec/command.h"
#include "node/sandbox/engine/string_set.h"

enum { FORECAST_ID_BYTES = 256 };

/* A zero-initialized forecast is empty. */
struct key_forecast {
    struct buffer reply; /* Its first use moves its elements to `ids`. */
    struct string_set ids;
    struct buffer reference; /* the latest short string that was read from a key with an ID */
    struct buffer read;      /* the encoded command that returned it */
    struct buffer neighbors; /* what it has returned for the neighboring IDs, u32+ each */
};

struct key_pattern {
    struct slice prefix;
    struct slice suffix;
    uint32_t position; /* of the key's own ID in the list */
};

/* Remembers the result if it is a long list or a possible reference. */
void key_forecast_observe(struct key_forecast *forecast, const struct command *command,
                          bool key_has_id, const struct result *result);
/* Remembers the encoded array of keys that a scan has found. Each is its own ID. */
void key_forecast_observe_keys(struct key_forecast *forecast, struct slice keys);
/* Returns false if the key contains no ID. The pattern points into the key. */
bool key_forecast_match(struct key_forecast *forecast, struct slice key,
                        struct key_pattern *pattern);
/* Returns false unless the key contains the latest reference. `source` is then the pattern of the
 * key from which it was read. */
bool key_forecast_match_reference(struct key_forecast *forecast, struct slice key,
                                  struct key_pattern *source, struct key_pattern *pattern);
/* Returns the command that reads the reference from another key. It points into `args`. */
struct command key_forecast_read(const struct key_forecast *forecast, struct slice key,
                                 struct buffer *args);
/* Sets `key` to the pattern with this ID. Returns false if that is not a valid key. */
bool key_pattern_fill(const struct key_pattern *pattern, struct slice id, struct buffer *key);
/* Sets `key` for the ID at `position`. Returns false if there is no such ID or no valid key. */
bool key_forecast_build(const struct key_forecast *forecast, const struct key_pattern *pattern,
                        uint32_t position, struct buffer *key);
void key_forecast_clear(struct key_forecast *forecast);
