/* A refusal is an error of the state machine, as a number with parameters. ONCE stores results in
 * replicated state, so their bytes must not depend on the wording of a release. */
#pragma once

#include "base/bytes.h"
#include "base/error.h"

enum refusal_id {
#define REFUSAL(name, number, ...) REFUSAL_##name = (number),
#include "protocol/refusals.def"
};

struct refusal {
    enum refusal_id id;
    uint32_t part; /* the one-based position within ATOMIC, or 0 */
    uint64_t numbers[2];
    struct slice name;
};

/* Returns ERROR_NONE for an unknown ID. */
enum error_code refusal_code(int64_t id);
/* Appends u32 part, the u64 numbers and the name, and returns the ID. The legacy encoding is a
 * sentence instead, with the ID 0. */
int64_t refusal_encode(struct buffer *out, const struct refusal *refusal, bool is_legacy);
/* Appends the message for an error result with this ID and data, in either encoding. */
void refusal_describe(struct buffer *out, enum error_code code, int64_t id, struct slice data);
