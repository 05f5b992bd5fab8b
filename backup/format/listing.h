/* The list of a cluster's backups, and the periods that can be restored. Nodes have no access to
 * the backup target, so the backup jobs send it to them as the arguments of CLUSTER BACKUP LIST:
 *
 *     total is-open n-windows [from-ms to-ms ...] [name state begun-ms bytes ...]
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"

enum { LISTING_BACKUPS_MAX = 200, LISTING_WINDOWS_MAX = 50, LISTING_NAME_SIZE = 32 };
enum { LISTING_WORDS_MAX = 3 + 2 * LISTING_WINDOWS_MAX + 4 * LISTING_BACKUPS_MAX };

enum backup_state {
    BACKUP_STATE_UNFINISHED,
    BACKUP_STATE_UNVERIFIED,
    BACKUP_STATE_VERIFIED,
    BACKUP_STATE_PARTIAL,
    BACKUP_STATE_CORRUPT,
    BACKUP_STATES
};

struct listed_backup {
    char name[LISTING_NAME_SIZE];
    enum backup_state state;
    uint64_t begun_ms;
    uint64_t bytes;
};

/* Wall times. The window is empty if it ends before it starts. */
struct restore_window {
    uint64_t from_ms;
    uint64_t to_ms;
};

/* Both arrays start with the newest, and omit the oldest beyond their limit. */
struct backup_listing {
    uint64_t total; /* of the backups, including omitted ones */
    bool is_open;   /* the first window grows with the archive */
    unsigned n_windows;
    unsigned n_backups;
    struct restore_window windows[LISTING_WINDOWS_MAX];
    struct listed_backup backups[LISTING_BACKUPS_MAX];
};

const char *backup_state_name(enum backup_state state);

/* Appends the arguments, each followed by a space. */
void backup_listing_write(const struct backup_listing *listing, struct buffer *out);
/* Returns false if the arguments are malformed or exceed the limits. */
bool backup_listing_parse(const struct slice *words, size_t n, struct backup_listing *listing);
