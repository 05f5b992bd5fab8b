/* What the timer does with the backups of a cluster: when one is due, and which ones stay. Pure.
 *
 * Hosts look one after the other, and go by what they find in the place: nobody has to know who
 * leads or lives. Clocks may be wrong: a backup from the future counts for nothing and stays. */
#pragma once

#include "backup/backups.h"

enum schedule_step {
    SCHEDULE_REST, /* there is a proved one, or somebody is at work on one */
    SCHEDULE_MAKE,
    SCHEDULE_PROVE /* the newest one, which is whole, and which nobody has proved */
};

/* The newest moment before now at which a backup became due: `at_minute` of the host's day. */
int64_t schedule_due(int64_t now_s, unsigned at_minute);

/* *at: which one to prove. */
enum schedule_step schedule_next(const struct backups *backups, int64_t now_s, int64_t due_s,
                                 size_t *at);

struct schedule_keep {
    unsigned daily; /* of the newest days that have one, the newest one each */
    unsigned weekly;
    unsigned monthly;
};

/* Sets keeps[i] for each backup. The newest proved one always stays, and one that is not proved for
 * two days, or as long as nothing newer is: of these, one more than `daily`. A corrupt backup
 * counts for no period; it is kept for a week after detection, and until a newer one is verified.
 * Partial backups are kept like unverified ones, but are counted separately. */
void schedule_retain(const struct backups *backups, const struct schedule_keep *keep, int64_t now_s,
                     bool *keeps);

/* Returns `now_s`, but at most one day after the second newest verified backup, so that a clock
 * that jumps ahead does not expire the archive. */
int64_t schedule_likely_now(const struct backups *backups, int64_t now_s);

/* The newest that is whole, proved or not, and not from the future; NULL: there is none. */
const struct backups_entry *schedule_newest_whole(const struct backups *backups, int64_t now_s);
/* Returns the newest partial backup that is not dated in the future, or NULL. */
const struct backups_entry *schedule_newest_partial(const struct backups *backups, int64_t now_s);
/* The newest proved one, not from the future; NULL: there is none. */
const struct backups_entry *schedule_newest(const struct backups *backups, int64_t now_s);
/* The one whose parts a backup that begins now takes over: the same, if it is of this week. So
 * those that stay for weeks and months have no file in common, and damage of one spoils no other.
 */
const struct backups_entry *schedule_earlier(const struct backups *backups, int64_t now_s);
