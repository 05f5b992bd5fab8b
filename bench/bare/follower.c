#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/limits.h"
#include "bench/bare/bare.h"

enum { BLOCKS = 64 };

void disk_open(struct bare_disk *disk, const char *directory, unsigned number) {
    static const uint8_t zeros[MIB];
    char path[PATH_MAX];
    (void)snprintf(path, sizeof path, "%s/%u", directory, number);
    *disk = (struct bare_disk){.file = open(path, O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC, 0600)};
    for (unsigned i = 0; i < BLOCKS; i++) {
        if (disk->file < 0 || write(disk->file, zeros, sizeof zeros) != (ssize_t)sizeof zeros) {
            bare_give_up(path);
        }
    }
    if (fsync(disk->file) != 0) {
        bare_give_up(path);
    }
}

void disk_write(struct bare_disk *disk, const void *data, size_t size) {
    if (disk->at + (off_t)size > (off_t)(BLOCKS * MIB)) {
        disk->at = 0;
    }
    if (pwrite(disk->file, data, size, disk->at) != (ssize_t)size || fdatasync(disk->file) != 0) {
        bare_give_up("write");
    }
    disk->at += (off_t)size;
}

/* Writes and syncs all that has come, at once, and answers it. */
static void take(int leader, struct bare_disk *disk, struct buffer *in) {
    struct buffer done = {0};
    size_t used = 0;
    bool writes = false;
    while (in->size - used >= sizeof(struct bare_message)) {
        struct bare_message message;
        memcpy(&message, in->data + used, sizeof message);
        if (in->size - used < sizeof message + message.size) {
            break;
        }
        used += sizeof message + message.size;
        writes = writes || message.size > 0;
        buffer_append(&done, &message, sizeof message);
    }
    if (writes) {
        disk_write(disk, in->data, used);
    }
    bare_send(leader, done.data, done.size);
    buffer_free(&done);
    memmove(in->data, in->data + used, in->size - used);
    in->size -= used;
}

_Noreturn void follower_run(int leader, const char *directory, unsigned number) {
    struct bare_disk disk;
    struct buffer in = {0};
    disk_open(&disk, directory, number);
    for (;;) {
        buffer_reserve(&in, MIB);
        ssize_t n = recv(leader, in.data + in.size, MIB, 0);
        if (n <= 0) {
            exit(0); /* the leader has ended */
        }
        in.size += (size_t)n;
        take(leader, &disk, &in);
    }
}
