/* The contents of one file on the chaos disk, both as programs see them and as they are durable.
 *
 * Each unsynced 512-byte sector may or may not survive a power loss, and so may an unsynced file
 * length. A failed sync behaves as on ext4, XFS and Btrfs. Its data stays readable until the power
 * fails, and no later sync writes it unless it is written again.
 *
 * All data is in memory, and unwritten pieces take none. The module does no I/O, and the caller
 * serializes calls. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/prng.h"

enum { SECTOR_SIZE = 512, PIECE_SECTORS = 32, PIECE_SIZE = SECTOR_SIZE * PIECE_SECTORS };

/* 16 KiB of a file. A NULL pointer stands for zeros. */
struct piece {
    uint8_t *data;
    uint8_t *durable;   /* the synced contents; valid only for dirty or forgotten sectors */
    uint32_t dirty;     /* sectors written since the last sync, one bit each */
    uint32_t forgotten; /* sectors that a failed sync did not write, none of them dirty */
};

struct contents {
    struct piece *pieces;
    size_t n_pieces;
    uint64_t size; /* bytes */
    uint64_t durable_size;
};

/* Statistics of a power loss. */
struct crash_count {
    uint64_t unsynced; /* sectors that were written and not synced */
    uint64_t lost;     /* unsynced sectors that reverted */
    uint64_t names;    /* unsynced directory changes */
    uint64_t names_lost;
};

/* The share of unsynced data that survives, in thousandths. CRASH_DRAWN picks a share per file, so
 * that one file can keep everything and another nothing. */
enum { CRASH_SURVIVE_NONE = 0, CRASH_SURVIVE_ALL = 1000, CRASH_DRAWN = -1 };

void contents_free(struct contents *contents);
/* Writes `size` bytes at `offset`; the file grows as needed. */
void contents_write(struct contents *contents, const void *data, size_t size, uint64_t offset);
/* Reads up to `size` bytes, and returns the number read. */
size_t contents_read(const struct contents *contents, void *data, size_t size, uint64_t offset);
/* Like contents_read(), but bypasses the page cache, and so misses data that a failed sync
 * dropped. */
size_t contents_read_direct(const struct contents *contents, void *data, size_t size,
                            uint64_t offset);
/* Truncates the file, or extends it with zeros. */
void contents_resize(struct contents *contents, uint64_t size);
/* Makes the dirty sectors and the length durable. */
void contents_sync(struct contents *contents);
/* Simulates a failed sync that writes nothing. */
void contents_forget(struct contents *contents);
/* Simulates a power loss. */
void contents_crash(struct contents *contents, struct prng *prng, int survive,
                    struct crash_count *count);
