/* The state of the chaos disk, shared by the FUSE handlers and the control socket. */
#pragma once

#include <pthread.h>
#include <stdbool.h>
#include <stdint.h>

#include "chaos/fs/tree.h"

struct faults {
    unsigned write_delay_ms;
    unsigned sync_delay_ms;
    uint64_t capacity; /* bytes of all files together */
    bool read_only;    /* every change fails with EROFS */
    bool sync_hangs;   /* fsync does not return until the disk is healed */
    bool sync_fails;   /* fsync fails with EIO and marks the dirty data as clean */
};

struct disk {
    pthread_mutex_t lock; /* guards all that follows */
    struct tree tree;
    struct faults faults;
    uint64_t n_writes;
    uint64_t n_syncs;
};

/* Serves commands on a Unix socket until the process ends; runs on a thread of its own. */
struct control;
/* Returns NULL, with a message on stderr, if the socket cannot be created. The command "end" calls
 * `end`. */
struct control *control_start(struct disk *disk, const char *socket_path, void (*end)(void));
