/* The messages of a recovery and the file `fences`. Any inventory that decodes must lead to a plan
 * or a refusal, and to a recovery point above its logs. */
#include <stddef.h>
#include <stdint.h>

#include "base/assert.h"
#include "node/cluster/recovery/controller.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    static struct survey survey;
    static struct inventory inventory;
    static struct recovery_plan plan;
    const struct slice bytes = slice_make(data, size);
    const struct slot_map slots = {.n_bootstrap_shards = 2};
    const struct census census = {.slots = &slots, .n = 1, .nodes = {&inventory}};
    struct buffer encoded = {0};
    struct log_position point;
    struct error error;
    (void)fence_list_decode(bytes, &survey.fences);
    if (survey_decode(bytes, &survey)) {
        survey_encode(&survey, &encoded);
        ASSERT(encoded.size == size);
        buffer_free(&encoded);
    }
    if (inventory_decode(bytes, &inventory) &&
        recovery_decide(&census, (struct recovery_consent){true, true}, &plan, &error) ==
            ERROR_NONE &&
        recovery_choose_point(&census, &point, &error) == ERROR_NONE) {
        (void)recovery_check_sources(&census, &plan, &error);
        ASSERT(plan.n_shards > 0 && point.index > plan.shards[0].copy.last.index);
    }
    return 0;
}
