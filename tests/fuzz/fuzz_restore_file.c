/* The file `restore`, whose vote has the same encoding as in messages between nodes. Any record
 * that parses must lead to a valid base index. */
#include <stddef.h>
#include <stdint.h>

#include "base/assert.h"
#include "node/cluster/join/restore_file.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct restore_record record;
    struct reader body = reader_make(slice_make(data, size));
    if (!restore_file_parse(&body, &record)) {
        return 0;
    }
    uint64_t wall_ms = record.provisional_id; /* any number will do */
    uint64_t base = restore_base(record.floor, wall_ms);
    ASSERT(restore_base_is_valid(base) && base > record.floor.index);
    record.poll.self = record.poll.voters[0].id;
    restore_paxos_step(&record.poll, base, 1);
    ASSERT(record.poll.own.chosen == 0 || restore_base_is_valid(record.poll.own.chosen));
    return 0;
}
