#include "tests/generator/call_script.h"

struct slice call_script_run(struct stage *stage, const struct slice *words, unsigned n,
                             void (*on_success)(const struct slice *argv, unsigned argc)) {
    struct slice reply = slice_of("+OK\r\n");
    for (unsigned start = 0, end = 0; start < n && reply.data[0] != '-'; start = ++end) {
        while (end < n && !slice_equal(words[end], slice_of(";"))) {
            end++;
        }
        reply = stage_call(stage, words + start, end - start, 2, 0);
        if (on_success != NULL && reply.data[0] != '-') {
            on_success(words + start, end - start);
        }
    }
    return reply;
}
