/* What the three processes of bench-bare share. Whatever goes wrong ends them. */
#pragma once

#include <stdint.h>
#include <sys/types.h>

#include "base/bytes.h"

enum { FOLLOWERS = 2 };

/* Between leader and followers, which send back the headers of what they have done. */
struct bare_message {
    uint32_t size;  /* of the writes behind it; 0: the leader asks for a read */
    uint32_t round; /* counts writes and reads together */
};

_Noreturn void bare_give_up(const char *what);
void bare_send(int file, const void *data, size_t size);
/* Small messages do not wait for more. */
void bare_hurry(int file);
/* On 127.0.0.1; port 0: any. */
int bare_listen(uint16_t port);

/* A file that is written over again and again, so that it need not grow. */

struct bare_disk {
    int file;
    off_t at;
};

void disk_open(struct bare_disk *disk, const char *directory, unsigned number);
/* Returns when it is on the disk. */
void disk_write(struct bare_disk *disk, const void *data, size_t size);

_Noreturn void follower_run(int leader, const char *directory, unsigned number);
_Noreturn void leader_run(uint16_t port, const int *followers, const char *directory);
