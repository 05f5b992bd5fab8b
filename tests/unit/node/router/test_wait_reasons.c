#include "protocol/wait_reason.h"
#include "tests/unit/docs_table.h"

TEST(the_manual_lists_every_reason) {
    static const char rows[] =
#define WAIT_REASON(id, name, description) "| `" name "` | " description " |\n"
#include "protocol/wait_reasons.def"
        ;
    docs_check_table("diagnosis.md", "| Reason | What the request waits for |\n|---|---|\n",
                     slice_of(rows));
}

TEST(the_reason_for_most_of_the_time_wins_despite_interruptions) {
    struct main_wait wait = {0};
    for (unsigned i = 0; i < 10; i++) {
        main_wait_add(&wait, WAIT_LEADER, 20);
        main_wait_add(&wait, WAIT_THROTTLE, 41);
        main_wait_add(&wait, WAIT_EXECUTION, 20);
    }
    assert_string_equal(wait_reason_name(wait.reason), "throttle");
    assert_string_equal(wait_reason_name(UINT8_MAX), "");
}
