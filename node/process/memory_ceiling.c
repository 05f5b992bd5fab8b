#include "node/process/memory_ceiling.h"

/* Thresholds in sixteenths of the limit. Requests are rejected at the higher value of each pair,
 * and accepted again below the lower. */
enum {
    WRITES_RESUME = 11,
    WRITES_STOP = 12,
    READS_RESUME = 13,
    READS_STOP = 14,
    THRESHOLD_DENOMINATOR = 16
};

void memory_ceiling_init(struct memory_ceiling *ceiling, uint64_t max) {
    *ceiling = (struct memory_ceiling){.max = max, .level = MEMORY_ENOUGH};
}

uint64_t memory_ceiling_used(const struct memory_ceiling *ceiling, uint64_t counted) {
    /* Freed memory may still be resident, so only a new measurement lowers the baseline. */
    uint64_t more = counted > ceiling->counted ? counted - ceiling->counted : 0;
    return ceiling->resident + more;
}

void memory_ceiling_measure(struct memory_ceiling *ceiling, uint64_t resident, uint64_t counted,
                            uint64_t expected) {
    ceiling->resident = resident;
    ceiling->counted = counted;
    (void)memory_ceiling_level(ceiling, counted, expected);
}

static bool exceeds_threshold(const struct memory_ceiling *ceiling, uint64_t used, unsigned begins,
                              unsigned ends, bool was_over) {
    return used >= ceiling->max / THRESHOLD_DENOMINATOR * (was_over ? begins : ends);
}

enum memory_level memory_ceiling_level(struct memory_ceiling *ceiling, uint64_t counted,
                                       uint64_t expected) {
    if (ceiling->max == 0) {
        return MEMORY_ENOUGH;
    }
    uint64_t used = memory_ceiling_used(ceiling, counted) + expected;
    if (exceeds_threshold(ceiling, used, READS_RESUME, READS_STOP,
                          ceiling->level >= MEMORY_NO_READS_OR_WRITES)) {
        ceiling->level = MEMORY_NO_READS_OR_WRITES;
    } else if (exceeds_threshold(ceiling, used, WRITES_RESUME, WRITES_STOP,
                                 ceiling->level >= MEMORY_NO_WRITES)) {
        ceiling->level = MEMORY_NO_WRITES;
    } else {
        ceiling->level = MEMORY_ENOUGH;
    }
    return ceiling->level;
}
