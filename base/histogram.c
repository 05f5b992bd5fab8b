#include "base/histogram.h"

const uint64_t histogram_bounds_us[HISTOGRAM_BOUNDS] = {
    50,    100,    250,    500,    1000,    2500,    5000,    10000,    25000,
    50000, 100000, 250000, 500000, 1000000, 2500000, 5000000, 10000000, 30000000,
};

void histogram_add(struct histogram *histogram, uint64_t duration_us) {
    histogram_add_to(histogram, histogram_bucket(duration_us), duration_us);
}

uint64_t histogram_count(const struct histogram *histogram) {
    uint64_t count = 0;
    for (unsigned i = 0; i <= HISTOGRAM_BOUNDS; i++) {
        count += histogram->counts[i];
    }
    return count;
}

uint64_t histogram_quantile(const struct histogram *from, const struct histogram *to,
                            unsigned thousandths) {
    uint64_t total = histogram_count(to) - histogram_count(from);
    uint64_t wanted = (total * thousandths + 999) / 1000;
    uint64_t seen = 0;
    for (unsigned i = 0; i < HISTOGRAM_BOUNDS && total > 0; i++) {
        seen += to->counts[i] - from->counts[i];
        if (seen >= wanted) {
            return histogram_bounds_us[i];
        }
    }
    return total > 0 ? histogram_bounds_us[HISTOGRAM_BOUNDS - 1] : 0;
}
