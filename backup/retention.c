#include "backup/retention.h"

#include <stdlib.h>

enum { DAY = 24 * 3600 };

/* --- the recovery window ---------------------------------------------------------------------- */

/* A backup that is dated in the future is kept for years, and must not keep the archive with it. If
 * most backups are, this host's clock is the wrong one. */
static bool is_clock_behind(const struct backups *backups, int64_t now_s) {
    size_t n_future = 0;
    for (size_t i = 0; i < backups->n; i++) {
        n_future += schedule_is_future(&backups->entries[i], now_s);
    }
    return n_future > 0 && 2 * n_future >= backups->n;
}

/* The first backup on the day of the oldest kept one, so that a second backup on that day does not
 * shorten the window. */
static size_t default_window_start(const struct backups *backups, const bool *keeps,
                                   int64_t now_s) {
    const struct backups_entry *entries = backups->entries;
    size_t oldest = 0;
    size_t start = 0;
    while (oldest < backups->n && (!keeps[oldest] || !entries[oldest].is_complete ||
                                   schedule_is_future(&entries[oldest], now_s))) {
        oldest++;
    }
    while (start < oldest && oldest < backups->n &&
           (entries[start].begun_s / DAY < entries[oldest].begun_s / DAY ||
            schedule_is_future(&entries[start], now_s))) {
        start++;
    }
    return start;
}

/* The newest verified backup that can restore `since_s`, or else the oldest backup. One that is
 * dated before an older backup has a wrong date, and may be too new. */
static size_t window_start(const struct retention_input *input, int64_t since_s, int64_t now_s) {
    size_t start = 0;
    int64_t latest_s = INT64_MIN;
    for (size_t i = 0; i < input->backups->n; i++) {
        const struct backups_entry *backup = &input->backups->entries[i];
        int64_t from_s = input->details[i].restorable_from_s;
        if (backup->restore_verified && !schedule_is_future(backup, now_s) && from_s >= latest_s) {
            latest_s = from_s;
            start = from_s <= since_s ? i : start;
        }
    }
    return start;
}

/* Whether the kept backup `base` and the archive make the newer backup `i` unnecessary. One backup
 * per window length is always kept; otherwise no backup might live long enough to become the next
 * base, and the archive would grow forever. */
static bool base_supersedes_backup(const struct retention_input *input, size_t base, size_t i,
                                   unsigned days) {
    const struct backups_entry *entries = input->backups->entries;
    return base < i && input->details[base].gapless_range == input->details[i].gapless_range &&
           (days == 0 || llabs(entries[i].begun_s - entries[base].begun_s) < (int64_t)days * DAY);
}

/* An unverified backup can be the only base of a stretch, but never replaces a verified one. */
static void keep_base_backups(const struct retention_input *input, size_t start, unsigned days,
                              bool *keeps) {
    size_t base = SIZE_MAX;
    size_t verified_base = SIZE_MAX;
    for (size_t i = start; i < input->backups->n; i++) {
        const struct backups_entry *backup = &input->backups->entries[i];
        if (backups_is_usable(backup)) {
            keeps[i] =
                keeps[i] || !base_supersedes_backup(
                                input, backup->restore_verified ? verified_base : base, i, days);
            base = keeps[i] ? i : base;
            verified_base = keeps[i] && backup->restore_verified ? i : verified_base;
        }
    }
}

/* --- feature levels --------------------------------------------------------------------------- */

/* Once a level is enabled, only an older backup can bring back the previous release. Keeps the last
 * verified backup before each level, and the last complete one if that is newer. */
static void keep_pre_upgrade_backups(const struct retention_input *input, bool *keeps) {
    size_t last = SIZE_MAX;
    size_t last_verified = SIZE_MAX;
    unsigned level = 0;
    for (size_t i = 0; i < input->backups->n; i++) {
        const struct backups_entry *backup = &input->backups->entries[i];
        if (!backups_is_usable(backup)) {
            continue;
        }
        if (input->details[i].level > level && last != SIZE_MAX) {
            keeps[last] = true;
            keeps[last_verified != SIZE_MAX ? last_verified : last] = true;
        }
        level = input->details[i].level > level ? input->details[i].level : level;
        last = i;
        last_verified = backup->restore_verified ? i : last_verified;
    }
}

const struct backups_entry *retention_plan(const struct retention_input *input,
                                           const struct retention_counts *keep,
                                           unsigned archive_days, int64_t now_s, bool *keeps) {
    const struct backups *backups = input->backups;
    schedule_retain(backups, keep, now_s, keeps);
    int64_t since_s = schedule_clamp_now(backups, now_s) - (int64_t)archive_days * DAY;
    size_t start = is_clock_behind(backups, now_s) ? 0
                   : archive_days > 0              ? window_start(input, since_s, now_s)
                                                   : default_window_start(backups, keeps, now_s);
    if (input->has_archive || archive_days > 0) {
        keep_base_backups(input, start, archive_days, keeps);
    }
    keep_pre_upgrade_backups(input, keeps);
    while (start < backups->n && !(keeps[start] && backups->entries[start].is_complete)) {
        start++;
    }
    /* The intact shards of a corrupt backup still need the archive. */
    bool may_prune = start < backups->n && backups_is_usable(&backups->entries[start]) &&
                     schedule_newest(backups, now_s) != NULL;
    return may_prune ? &backups->entries[start] : NULL;
}
