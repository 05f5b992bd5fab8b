#include "base/threshold.h"

uint64_t threshold_value(const char *name, uint64_t standard) {
    (void)name;
    return standard;
}
