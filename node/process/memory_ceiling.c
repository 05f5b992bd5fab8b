#include "node/process/memory_ceiling.h"

void memory_ceiling_init(struct memory_ceiling *ceiling, uint64_t max) {
    *ceiling = (struct memory_ceiling){.max = max, .level = MEMORY_ENOUGH};
}

uint64_t memory_ceiling_used(const struct memory_ceiling *ceiling, uint64_t counted) {
    /* Freed memory may still be resident, so only a new measurement lowers the baseline. */
    uint64_t more = counted > ceiling->counted ? counted - ceiling->counted : 0;
    return (ceiling->resident > ceiling->promised ? ceiling->resident : ceiling->promised) + more;
}

void memory_ceiling_measure(struct memory_ceiling *ceiling, uint64_t resident, uint64_t counted,
                            uint64_t expected) {
    ceiling->resident = resident;
    ceiling->counted = counted;
    (void)memory_ceiling_level(ceiling, counted, expected);
}

static bool exceeds_threshold(const struct memory_ceiling *ceiling, uint64_t used,
                              enum memory_threshold resume, enum memory_threshold stop,
                              bool was_over) {
    return used >= memory_threshold(ceiling->max, was_over ? resume : stop);
}

enum memory_level memory_ceiling_level(struct memory_ceiling *ceiling, uint64_t counted,
                                       uint64_t expected) {
    if (ceiling->max == 0) {
        return MEMORY_ENOUGH;
    }
    uint64_t used = memory_ceiling_used(ceiling, counted) + expected;
    if (exceeds_threshold(ceiling, used, MEMORY_READS_RESUME, MEMORY_READS_STOP,
                          ceiling->level >= MEMORY_NO_READS_OR_WRITES)) {
        ceiling->level = MEMORY_NO_READS_OR_WRITES;
    } else if (exceeds_threshold(ceiling, used, MEMORY_WRITES_RESUME, MEMORY_WRITES_STOP,
                                 ceiling->level >= MEMORY_NO_WRITES)) {
        ceiling->level = MEMORY_NO_WRITES;
    } else {
        ceiling->level = MEMORY_ENOUGH;
    }
    return ceiling->level;
}
