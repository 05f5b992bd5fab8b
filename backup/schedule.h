/* Decides when a scheduled backup is due and which backups to keep. Does no I/O.
 *
 * Hosts check at different times and decide only from the contents of the backup target, so they
 * need no leader or failure detection. Because clocks can be wrong, "newest" refers to the order of
 * the list, which is that of the history, and a backup dated in the future is ignored but kept. */
#pragma once

#include "backup/backups.h"

enum { SCHEDULE_CLOCK_SKEW_MAX_S = 3600 }; /* tolerated clock difference between hosts */

enum schedule_step {
    SCHEDULE_IDLE, /* a current backup is verified or in progress */
    SCHEDULE_CREATE,
    SCHEDULE_VERIFY /* verify the newest complete backup */
};

/* Returns the most recent time at which a backup became due, which is `at_minute` in local time. */
int64_t schedule_last_due_time(int64_t now_s, unsigned at_minute);

/* Returns the next action. For SCHEDULE_VERIFY, *at is the index of the backup to verify. */
enum schedule_step schedule_next(const struct backups *backups, int64_t now_s, int64_t due_s,
                                 size_t *at);

struct retention_counts {
    unsigned daily; /* keep the last backup of this many days that have one */
    unsigned weekly;
    unsigned monthly;
};

/* Sets keeps[i] for each backup. The newest verified backup is always kept. Unverified backups are
 * kept for two days, and up to `daily` + 1 of them until a newer one is verified. A corrupt backup
 * counts for no period; it is kept for a week after detection, and until a newer one is verified.
 * Partial backups are kept like unverified ones, but are counted separately. */
void schedule_retain(const struct backups *backups, const struct retention_counts *keep,
                     int64_t now_s, bool *keeps);

/* Returns `now_s`, but at most one day after the second newest verified backup, so that a clock
 * that jumps ahead does not expire the archive. */
int64_t schedule_clamp_now(const struct backups *backups, int64_t now_s);

bool schedule_is_future(const struct backups_entry *backup, int64_t now_s);
/* Returns the newest usable backup, verified or not, that is not dated in the future, or NULL. */
const struct backups_entry *schedule_newest_complete(const struct backups *backups, int64_t now_s);
/* Returns the newest partial backup that is not dated in the future, or NULL. */
const struct backups_entry *schedule_newest_partial(const struct backups *backups, int64_t now_s);
/* Returns the newest verified backup that is not dated in the future, or NULL. */
const struct backups_entry *schedule_newest(const struct backups *backups, int64_t now_s);
/* Returns the backup whose parts a new backup may reuse, or NULL. This is the newest verified
 * backup, if it is from the current week and not suspect. Backups of different weeks thus share no
 * files, and one corrupt file cannot affect them all. */
const struct backups_entry *schedule_incremental_base(const struct backups *backups, int64_t now_s);
