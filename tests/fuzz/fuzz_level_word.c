/* A node's report, of which the line about feature levels is read: what reads must read the same
 * once it is written again. */
#include <stddef.h>
#include <stdint.h>

#include "base/assert.h"
#include "node/cluster/upgrade/timer_file.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct upgrade_timer word = {0};
    struct upgrade_timer again = {0};
    struct buffer report = {0};
    if (!upgrade_timer_read(slice_make(data, size), &word)) {
        return 0;
    }
    buffer_printf(&report, "ready:1\r\n");
    upgrade_timer_write(&word, &report);
    ASSERT(upgrade_timer_read(buffer_slice(&report), &again));
    ASSERT(again.known_ms == word.known_ms && again.after_ms == word.after_ms);
    ASSERT(again.setting == word.setting && again.ordered == word.ordered);
    ASSERT(!upgrade_timer_is_newer(&word, &again) && !upgrade_timer_is_newer(&again, &word));
    buffer_free(&report);
    return 0;
}
