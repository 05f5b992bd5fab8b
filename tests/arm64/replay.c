/* Applies the entries that conversation_server has recorded, and fails unless each one yields the
 * recorded digest and results. It reads the recording from standard input. */
#include <inttypes.h>
#include <stdio.h>

#include "node/machine/machine.h"

static void on_result(void *data, uint64_t index, struct gateway_request_id request_id,
                      struct result *result) {
    (void)index;
    if (request_id.node != 0) { /* The results of purges are not recorded. */
        result_encode(data, result);
    }
}

static bool replay_next(struct machine *machine, struct reader *recording) {
    const struct machine_entry entry = {.index = machine_state(machine).applied_index + 1,
                                        .term = 1,
                                        .kind = MACHINE_COMMANDS,
                                        .payload = reader_bytes(recording)};
    struct buffer results = {0};
    struct error error;
    bool is_equal = machine_apply(machine, &entry, 1, on_result, &results, &error) == ERROR_NONE &&
                    reader_u64(recording) == machine_state(machine).digest &&
                    slice_equal(reader_bytes(recording), buffer_slice(&results));
    if (!is_equal) {
        printf("entry %" PRIu64 " differs: ", entry.index);
        fwrite(entry.payload.data, 1, entry.payload.size, stdout);
    }
    buffer_free(&results);
    return is_equal;
}

int main(void) {
    const struct machine_options options = {
        .path = "/replay", .cluster = "test", .is_in_memory = true, .rows_bytes = GIB};
    struct machine *machine;
    struct buffer input = {0};
    struct error error;
    if (machine_open(&machine, &options, &error) != ERROR_NONE) {
        puts(error.message);
        return 1;
    }
    while (!feof(stdin) && !ferror(stdin)) {
        buffer_reserve(&input, MIB);
        input.size += fread(input.data + input.size, 1, MIB, stdin);
    }
    for (struct reader recording = reader_make(buffer_slice(&input)); recording.rest.size > 0;) {
        if (!replay_next(machine, &recording)) {
            return 1;
        }
    }
    printf("%" PRIu64 "\n", machine_state(machine).applied_index);
    return 0;
}
