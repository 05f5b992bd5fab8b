/* A fitness message that decodes must survive another round trip, and must be safe to assess. */
#include <stddef.h>
#include <stdint.h>

#include "base/assert.h"
#include "node/cluster/fitness/assessment.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    static struct assessment assessment;
    struct fitness_message message = {0};
    struct fitness_message again = {0};
    struct buffer encoded = {0};
    if (!fitness_message_decode(slice_make(data, size), &message)) {
        return 0;
    }
    fitness_message_encode(&message, &encoded);
    ASSERT(encoded.size <= size && fitness_message_decode(buffer_slice(&encoded), &again));
    ASSERT(again.n_links == message.n_links && again.interval_ms == message.interval_ms);
    buffer_free(&encoded);

    assessment_init(&assessment, 1, 0, 1);
    for (uint64_t id = 1; id <= 3; id++) {
        assessment.members[assessment.n_members++] = id;
    }
    for (uint64_t now_ms = 1; now_ms < 10000; now_ms += 900) {
        assessment_receive(&assessment, 2, &message, now_ms);
        assessment_update(&assessment,
                          &(struct assessment_input){.now_ms = now_ms, .elapsed_ms = 900});
    }
    /* No single peer can make this node relapse, except by having more links. */
    ASSERT(assessment.relapses == 0 || (assessment.faults & FITNESS_MISSING_LINKS) != 0);
    return 0;
}
