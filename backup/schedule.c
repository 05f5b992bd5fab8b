#include "backup/schedule.h"

#include <time.h>

enum {
    HOUR = 3600,
    DAY = 24 * HOUR,
    CREATE_TIMEOUT = 6 * HOUR, /* an unfinished backup of this age is abandoned */
    VERIFY_GRACE = HOUR,       /* time for the creating host to verify its backup */
    UNVERIFIED_RETENTION = 2 * DAY,
    CORRUPT_RETENTION_S = 7 * DAY /* how long a corrupt backup is kept and reported */
};

int64_t schedule_last_due_time(int64_t now_s, unsigned at_minute) {
    time_t now = (time_t)now_s;
    struct tm parts;
    if (localtime_r(&now, &parts) == NULL) {
        return now_s - DAY;
    }
    parts.tm_hour = (int)at_minute / 60;
    parts.tm_min = (int)at_minute % 60;
    parts.tm_sec = 0;
    parts.tm_isdst = -1;
    struct tm today = parts;
    int64_t due_s = (int64_t)mktime(&today);
    if (due_s > now_s) {
        parts.tm_mday--;
        due_s = (int64_t)mktime(&parts);
    }
    return due_s;
}

bool schedule_is_future(const struct backups_entry *backup, int64_t now_s) {
    return backup->begun_s > now_s + SCHEDULE_CLOCK_SKEW_MAX_S;
}

const struct backups_entry *schedule_newest(const struct backups *backups, int64_t now_s) {
    for (size_t i = backups->n; i-- > 0;) {
        if (backups->entries[i].restore_verified &&
            !schedule_is_future(&backups->entries[i], now_s)) {
            return &backups->entries[i];
        }
    }
    return NULL;
}

const struct backups_entry *schedule_newest_complete(const struct backups *backups, int64_t now_s) {
    for (size_t i = backups->n; i-- > 0;) {
        if (backups_is_usable(&backups->entries[i]) &&
            !schedule_is_future(&backups->entries[i], now_s)) {
            return &backups->entries[i];
        }
    }
    return NULL;
}

const struct backups_entry *schedule_newest_partial(const struct backups *backups, int64_t now_s) {
    for (size_t i = backups->n; i-- > 0;) {
        if (backups->entries[i].partial && !schedule_is_future(&backups->entries[i], now_s)) {
            return &backups->entries[i];
        }
    }
    return NULL;
}

enum schedule_step schedule_next(const struct backups *backups, int64_t now_s, int64_t due_s,
                                 size_t *at) {
    enum schedule_step step = SCHEDULE_CREATE;
    for (size_t i = backups->n; i-- > 0;) {
        const struct backups_entry *backup = &backups->entries[i];
        if (schedule_is_future(backup, now_s) || backup->corruption_found_s != 0 ||
            backup->partial) {
            continue;
        }
        if (backup->restore_verified) { /* older backups do not matter */
            return backup->begun_s >= due_s ? SCHEDULE_IDLE : step;
        }
        int64_t age_s = now_s - backup->begun_s;
        /* Ignore unverified backups from before the due time. They may be impossible to verify, for
         * example after a key change. */
        if (backup->is_complete && backup->begun_s >= due_s) {
            *at = i;
            /* A cluster's first backup usually comes from the archiver, which verifies nothing. */
            bool can_wait = age_s < VERIFY_GRACE && schedule_newest(backups, now_s) != NULL;
            return can_wait ? SCHEDULE_IDLE : SCHEDULE_VERIFY;
        }
        if (!backup->is_complete && age_s < CREATE_TIMEOUT) {
            step = SCHEDULE_IDLE;
        }
    }
    return step;
}

/* ---- retention ---- */

static int64_t day_of(int64_t time_s) {
    return time_s / DAY;
}

/* Weeks begin on Monday, and 1 January 1970 was a Thursday. */
static int64_t week_of(int64_t time_s) {
    return (day_of(time_s) + 3) / 7;
}

static int64_t month_of(int64_t time_s) {
    time_t when = (time_t)time_s;
    struct tm parts = {0};
    (void)gmtime_r(&when, &parts);
    return (int64_t)parts.tm_year * 12 + parts.tm_mon;
}

/* Keeps the newest backup of each of the latest periods that have one. After a wrong clock, the
 * backups of a period are not adjacent, and it must still count only once. */
static void keep_periods(const struct backups *backups, unsigned periods,
                         int64_t (*period_of)(int64_t time_s), int64_t now_s, bool *keeps) {
    for (int64_t before = INT64_MAX; periods > 0 && before != INT64_MIN; periods--) {
        int64_t latest = INT64_MIN;
        size_t chosen = 0;
        for (size_t i = 0; i < backups->n; i++) {
            const struct backups_entry *backup = &backups->entries[i];
            int64_t period = period_of(backup->begun_s);
            if (backup->restore_verified && !schedule_is_future(backup, now_s) && period < before &&
                period >= latest) {
                latest = period;
                chosen = i;
            }
        }
        if (latest != INT64_MIN) {
            keeps[chosen] = true;
        }
        before = latest;
    }
}

void schedule_retain(const struct backups *backups, const struct retention_counts *keep,
                     int64_t now_s, bool *keeps) {
    const struct backups_entry *newest = schedule_newest(backups, now_s);
    unsigned n_waiting = 0;
    unsigned n_partial = 0;
    for (size_t i = backups->n; i-- > 0;) {
        const struct backups_entry *backup = &backups->entries[i];
        bool is_superseded = newest != NULL && newest >= backup;
        if (backup->corruption_found_s != 0) {
            keeps[i] = !is_superseded || backup->corruption_found_s > now_s - CORRUPT_RETENTION_S;
            continue;
        }
        bool is_recent =
            !backup->restore_verified && backup->begun_s > now_s - UNVERIFIED_RETENTION;
        bool is_waiting = backup->is_complete && !backup->restore_verified && !is_superseded;
        keeps[i] = backup == newest || schedule_is_future(backup, now_s) || is_recent ||
                   (is_waiting && n_waiting <= keep->daily) ||
                   (backup->partial && !is_superseded && n_partial <= keep->daily);
        n_partial += backup->partial && !schedule_is_future(backup, now_s);
        n_waiting += is_waiting;
    }
    keep_periods(backups, keep->daily, day_of, now_s, keeps);
    keep_periods(backups, keep->weekly, week_of, now_s, keeps);
    keep_periods(backups, keep->monthly, month_of, now_s, keeps);
}

int64_t schedule_clamp_now(const struct backups *backups, int64_t now_s) {
    const struct backups_entry *newest = schedule_newest(backups, now_s);
    for (size_t i = backups->n; i-- > 0;) {
        const struct backups_entry *backup = &backups->entries[i];
        if (backup->restore_verified && backup != newest && !schedule_is_future(backup, now_s)) {
            return backup->begun_s + DAY < now_s ? backup->begun_s + DAY : now_s;
        }
    }
    return now_s;
}

const struct backups_entry *schedule_incremental_base(const struct backups *backups,
                                                      int64_t now_s) {
    const struct backups_entry *newest = schedule_newest(backups, now_s);
    return newest != NULL && !newest->suspect && week_of(newest->begun_s) == week_of(now_s) ? newest
                                                                                            : NULL;
}
