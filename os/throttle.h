/* Work that nobody waits for, in short turns with rests between them. At full speed a large commit
 * takes a processor and the disk from clients for half a second, on all replicas at once. */
#pragma once

#include <stdatomic.h>
#include <stdint.h>

/* Zeroed there is none. For any thread. */
struct leisure {
    _Atomic uint64_t until_us;
};

/* It ends after so long, ... */
void leisure_grant(struct leisure *leisure, uint64_t ms);
/* ... or then at the latest. This and the next take NULL, too. */
void leisure_limit(struct leisure *leisure, uint64_t ms);
/* Between small pieces of the work: rests when a turn is over. */
void leisure_rest(const struct leisure *leisure);
