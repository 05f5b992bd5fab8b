#include "os/throttle.h"

#include <unistd.h>

#include "os/files.h"

/* A rest takes so many times as long as the turn before it, with its waits for the disk. */
enum { TURN_US = 500, REST_TIMES = 7, REST_MOST_US = 20000 };
/* So long after the last turn other work has begun. */
enum { PAUSE_US = 200000 };

void leisure_grant(struct leisure *leisure, uint64_t ms) {
    leisure->until_us = files_now_us() + ms * 1000;
}

void leisure_limit(struct leisure *leisure, uint64_t ms) {
    uint64_t most_us = files_now_us() + ms * 1000;
    uint64_t until_us = leisure != NULL ? leisure->until_us : 0;
    while (until_us > most_us &&
           !atomic_compare_exchange_weak(&leisure->until_us, &until_us, most_us)) {
    }
}

void leisure_rest(const struct leisure *leisure) {
    static _Thread_local uint64_t turn_began_us;
    if (leisure == NULL) {
        return;
    }
    uint64_t now_us = files_now_us();
    uint64_t turn_us = now_us - turn_began_us;
    if (turn_us < TURN_US || now_us >= leisure->until_us) {
        return;
    }
    if (turn_us < PAUSE_US) {
        uint64_t rest_us = turn_us * REST_TIMES;
        (void)usleep((useconds_t)(rest_us < REST_MOST_US ? rest_us : REST_MOST_US));
    }
    turn_began_us = files_now_us();
}
