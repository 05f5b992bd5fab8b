/* When a backup is due, and which ones stay. */
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "backup/retention.h"
#include "base/mem.h"
#include "tests/unit/test.h"

enum { HOUR = 3600, DAY = 24 * HOUR };

static int64_t at(int year, int month, int day, int hour) {
    struct tm parts = {
        .tm_year = year - 1900, .tm_mon = month - 1, .tm_mday = day, .tm_hour = hour};
    return (int64_t)timegm(&parts);
}

enum kind { UNFINISHED, WHOLE, PROVED };

struct fixture {
    struct backups backups;
    struct backups_entry entries[2000];
    struct retention_backup details[2000];
    bool keeps[2000];
};
static struct fixture f;

static void start(void) {
    f.backups = (struct backups){.entries = f.entries};
}

static void add(int64_t begun_s, enum kind kind) {
    assert_true(f.backups.n < 2000);
    f.details[f.backups.n] =
        (struct retention_backup){.restorable_from_s = begun_s + 60, .level = 3};
    f.entries[f.backups.n++] = (struct backups_entry){
        .begun_s = begun_s, .is_complete = kind >= WHOLE, .restore_verified = kind == PROVED};
}

/* One a day at three, as the timer makes them. */
static void add_days(int64_t from_s, int64_t to_s) {
    for (int64_t time_s = from_s; time_s <= to_s; time_s += DAY) {
        add(time_s, PROVED);
    }
}

/* "2026-01-31 ..." of what stays. */
static void assert_kept(const struct retention_counts *keep, int64_t now_s, const char *expected) {
    struct buffer text = {0};
    schedule_retain(&f.backups, keep, now_s, f.keeps);
    for (size_t i = 0; i < f.backups.n; i++) {
        time_t begun = (time_t)f.entries[i].begun_s;
        struct tm parts;
        char day[16];
        assert_non_null(gmtime_r(&begun, &parts));
        strftime(day, sizeof day, "%Y-%m-%d ", &parts);
        buffer_append(&text, day, f.keeps[i] ? strlen(day) : 0);
    }
    buffer_append(&text, "", 1);
    assert_string_equal((const char *)text.data, expected);
    buffer_free(&text);
}

TEST(days_weeks_and_months_stay) {
    start();
    add_days(at(2023, 11, 1, 3), at(2024, 3, 4, 3)); /* a Monday of a leap year */
    assert_kept(&(struct retention_counts){3, 3, 4}, at(2024, 3, 4, 5),
                "2023-12-31 2024-01-31 2024-02-25 2024-02-29 2024-03-02 2024-03-03 2024-03-04 ");
    assert_kept(&(struct retention_counts){0, 0, 5}, at(2024, 3, 4, 5),
                "2023-11-30 2023-12-31 2024-01-31 2024-02-29 2024-03-04 ");
    assert_kept(&(struct retention_counts){0, 0, 0}, at(2024, 3, 4, 5), "2024-03-04 ");
}

/* Day by day, what was removed is gone: a month's backup must survive until it is the month's. */
TEST(what_stays_today_is_enough_for_tomorrow) {
    const struct retention_counts keep = {7, 4, 12};
    start();
    int64_t now_s = at(2023, 1, 1, 4);
    for (int day = 0; day < 800; day++, now_s += DAY) {
        add(now_s - HOUR, PROVED);
        schedule_retain(&f.backups, &keep, now_s, f.keeps);
        size_t n = 0;
        for (size_t i = 0; i < f.backups.n; i++) {
            f.entries[n] = f.entries[i];
            n += f.keeps[i];
        }
        f.backups.n = n;
    }
    assert_kept(&keep, now_s,
                "2024-04-30 2024-05-31 2024-06-30 2024-07-31 2024-08-31 2024-09-30 2024-10-31 "
                "2024-11-30 2024-12-31 2025-01-31 2025-02-23 2025-02-28 2025-03-02 2025-03-04 "
                "2025-03-05 2025-03-06 2025-03-07 2025-03-08 2025-03-09 2025-03-10 ");
}

TEST(gaps_cost_nothing) {
    start();
    add_days(at(2020, 5, 1, 3), at(2020, 5, 2, 3));
    add(at(2022, 7, 1, 3), PROVED);
    add(at(2022, 7, 1, 9), PROVED); /* of the same day: the newer one stays */
    assert_kept(&(struct retention_counts){3, 0, 0}, at(2026, 1, 1, 0),
                "2020-05-01 2020-05-02 2022-07-01 ");
    assert_false(f.keeps[2]);
    assert_true(f.keeps[3]);
}

/* Returns when the base of the recovery window began, or 0 if the whole archive is kept. */
static int64_t plan(unsigned daily, unsigned archive_days, int64_t now_s) {
    const struct retention_input input = {
        .backups = &f.backups, .details = f.details, .has_archive = true};
    const struct backups_entry *base = retention_plan(
        &input, &(struct retention_counts){daily, 0, 0}, archive_days, now_s, f.keeps);
    return base != NULL ? base->begun_s : 0;
}

/* One character per backup: K is kept, - is deleted. */
static void assert_plan(const char *expected) {
    char found[64] = "";
    for (size_t i = 0; i < f.backups.n; i++) {
        found[i] = f.keeps[i] ? 'K' : '-';
    }
    assert_string_equal(found, expected);
}

TEST(the_window_starts_at_a_verified_backup_that_finished_before_it) {
    int64_t now_s = at(2026, 1, 31, 5);
    start();
    assert_int_equal(plan(3, 0, now_s), 0);
    add_days(at(2026, 1, 1, 3), at(2026, 1, 31, 3));
    assert_int_equal(plan(3, 0, now_s), at(2026, 1, 29, 3));
    assert_int_equal(plan(3, 300, now_s), at(2026, 1, 1, 3));
    assert_int_equal(plan(3, 4, now_s), at(2026, 1, 26, 3));
    f.entries[25].restore_verified = false;
    assert_int_equal(plan(3, 4, now_s), at(2026, 1, 25, 3));
    now_s = at(2031, 1, 1, 5); /* the clock jumps ahead */
    add(now_s - HOUR, PROVED);
    assert_int_equal(plan(3, 4, now_s), at(2026, 1, 27, 3));
}

TEST(more_backups_on_one_day_do_not_shorten_the_window) {
    start();
    for (int hour = 3; hour < 6; hour++) {
        add(at(2026, 1, 1, hour), PROVED);
    }
    for (unsigned days = 0; days <= 7; days += 7) {
        assert_int_equal(plan(7, days, at(2026, 1, 1, 9)), at(2026, 1, 1, 3));
        assert_plan("K-K");
    }
}

TEST(the_window_always_has_a_base_and_the_archive_stays_bounded) {
    int64_t first_s = at(2026, 1, 1, 3);
    start();
    for (int64_t now_s = first_s; now_s < first_s + 100 * DAY; now_s += 11 * HOUR) {
        add(now_s, PROVED);
        int64_t base_s = plan(1, 7, now_s);
        assert_true(base_s == first_s || base_s < now_s - 7 * DAY);
        assert_true(base_s > now_s - 16 * DAY);
        size_t n = 0;
        for (size_t i = 0; i < f.backups.n; i++) {
            f.entries[n] = f.entries[i];
            f.details[n] = f.details[i];
            n += f.keeps[i];
        }
        f.backups.n = n;
        assert_int_equal(f.entries[0].begun_s, base_s);
        assert_true(n <= 4);
    }
}

TEST(every_stretch_keeps_its_first_backup_and_its_first_verified_one) {
    start();
    add_days(at(2026, 1, 1, 3), at(2026, 1, 9, 3));
    for (size_t i = 0; i < f.backups.n; i++) {
        f.details[i].gapless_range = i / 3;
    }
    f.entries[3].restore_verified = false;
    (void)plan(1, 30, at(2026, 1, 9, 5));
    assert_plan("K--KK-K-K");
}

TEST(the_last_backup_of_each_level_is_kept_without_its_archive) {
    static const unsigned levels[] = {2, 2, 3, 3, 3, 4, 4};
    start();
    add_days(at(2026, 1, 1, 3), at(2026, 1, 7, 3));
    for (size_t i = 0; i < f.backups.n; i++) {
        f.details[i].level = levels[i];
    }
    assert_int_equal(plan(1, 0, at(2026, 2, 1, 5)), at(2026, 1, 7, 3));
    assert_plan("-K--K-K");
    f.entries[4].restore_verified = false;
    (void)plan(1, 0, at(2026, 2, 1, 5));
    assert_plan("-K-KK-K");
}

TEST(corrupt_backups_do_not_count_and_expire_after_a_week) {
    int64_t now_s = at(2026, 1, 5, 5);
    start();
    add_days(at(2026, 1, 1, 3), at(2026, 1, 5, 3));
    for (size_t i = 2; i < 4; i++) {
        f.entries[i].restore_verified = false;
        f.entries[i].corruption_found_s = now_s;
    }
    assert_int_equal(plan(2, 0, now_s), at(2026, 1, 2, 3));
    assert_plan("-KKKK");
    assert_int_equal(plan(1, 0, now_s), 0);
    (void)plan(2, 0, now_s + 7 * DAY);
    assert_plan("-K--K");
    f.backups.n = 4; /* nothing newer is verified */
    (void)plan(1, 0, now_s + 7 * DAY);
    assert_plan("-KKK");
}

TEST(a_clock_that_was_wrong_removes_nothing_good) {
    const struct retention_counts keep = {1, 0, 0};
    start();
    add_days(at(2026, 1, 1, 3), at(2026, 1, 3, 3));
    add(at(2031, 1, 1, 3), PROVED); /* the clock ran ahead */
    assert_kept(&keep, at(2026, 1, 3, 5), "2026-01-03 2031-01-01 ");
    assert_int_equal(schedule_newest(&f.backups, at(2026, 1, 3, 5))->begun_s, at(2026, 1, 3, 3));
    /* It went back: all are from the future. */
    assert_kept(&keep, at(2020, 1, 1, 0), "2026-01-01 2026-01-02 2026-01-03 2031-01-01 ");
    assert_null(schedule_newest(&f.backups, at(2020, 1, 1, 0)));
}

TEST(backups_of_a_host_with_a_slow_clock_displace_no_others) {
    start();
    for (int day = 1; day <= 4; day++) {
        add(at(2026, 1, day, 3), PROVED);
        add(at(2020, 1, day, 4), PROVED);
    }
    assert_kept(&(struct retention_counts){3, 0, 0}, at(2026, 1, 4, 5),
                "2026-01-02 2026-01-03 2026-01-04 2020-01-04 ");
    assert_int_equal(plan(3, 0, at(2026, 1, 4, 5)), at(2026, 1, 2, 3));
    assert_int_equal(plan(3, 2, at(2026, 1, 4, 5)), at(2026, 1, 2, 3));
    /* On that host, neither setting deletes any of the archive. */
    assert_int_equal(plan(3, 0, at(2020, 1, 4, 5)), at(2026, 1, 1, 3));
    assert_int_equal(plan(3, 2, at(2020, 1, 4, 5)), at(2026, 1, 1, 3));
}

TEST(a_backup_from_the_future_is_kept_without_its_archive) {
    start();
    add(at(2031, 1, 1, 3), PROVED);
    add_days(at(2026, 1, 1, 3), at(2026, 1, 5, 3));
    assert_int_equal(plan(2, 0, at(2026, 1, 5, 5)), at(2026, 1, 4, 3));
    assert_plan("K---KK");
    assert_int_equal(plan(2, 2, at(2026, 1, 5, 5)), at(2026, 1, 2, 3));
    assert_true(f.keeps[0]);
}

TEST(what_is_not_proved_stays_until_something_newer_is) {
    const struct retention_counts keep = {1, 0, 0};
    int64_t now_s = at(2026, 1, 10, 5);
    start();
    add(at(2026, 1, 1, 3), PROVED);
    add(at(2026, 1, 2, 3), WHOLE);
    add(at(2026, 1, 3, 3), UNFINISHED);
    add(at(2026, 1, 9, 8), UNFINISHED);
    assert_kept(&keep, now_s, "2026-01-01 2026-01-02 2026-01-09 ");
    add(at(2026, 1, 10, 3), PROVED);
    assert_kept(&keep, now_s, "2026-01-09 2026-01-10 ");
    /* As long as none can be proved, say without room for that, they do not fill the place. */
    for (int day = 11; day < 20; day++) {
        add(at(2026, 1, day, 3), WHOLE);
    }
    assert_kept(&(struct retention_counts){3, 0, 0}, at(2026, 1, 19, 5),
                "2026-01-01 2026-01-10 2026-01-16 2026-01-17 2026-01-18 2026-01-19 ");
}

static enum schedule_step next(int64_t now_s, size_t *which) {
    return schedule_next(&f.backups, now_s, at(2026, 1, 10, 3), which);
}

TEST(one_host_makes_what_is_due) {
    size_t which = 99;
    start();
    int64_t due_s = at(2026, 1, 10, 3);
    assert_int_equal(next(due_s, &which), SCHEDULE_CREATE);
    add(due_s - DAY, PROVED);
    add(due_s + 4 * 365 * (int64_t)DAY, PROVED); /* a clock that ran ahead keeps nobody from it */
    assert_int_equal(next(due_s, &which), SCHEDULE_CREATE);
    f.backups.n = 1;
    add(due_s + 60, UNFINISHED);
    assert_int_equal(next(due_s + HOUR, &which), SCHEDULE_IDLE);
    assert_int_equal(next(due_s + 7 * HOUR, &which), SCHEDULE_CREATE); /* its host died */
    f.entries[1].is_complete = true;
    assert_int_equal(next(due_s + HOUR / 2, &which), SCHEDULE_IDLE);
    assert_int_equal(next(due_s + 2 * HOUR, &which), SCHEDULE_VERIFY);
    assert_int_equal(which, 1);
    f.entries[1].restore_verified = true;
    assert_int_equal(next(due_s + 2 * HOUR, &which), SCHEDULE_IDLE);
}

/* It may be encrypted with a key that was changed since. */
TEST(one_that_nobody_could_prove_keeps_nobody_from_the_next) {
    size_t which = 99;
    int64_t due_s = at(2026, 1, 10, 3);
    start();
    add(due_s - DAY, WHOLE);
    assert_int_equal(next(due_s, &which), SCHEDULE_CREATE);
    f.entries[0].begun_s = due_s - 60;
    assert_int_equal(next(due_s, &which), SCHEDULE_CREATE);
    add(due_s + 60, WHOLE);
    assert_int_equal(next(due_s + 61, &which), SCHEDULE_VERIFY); /* none is verified yet */
    assert_int_equal(next(due_s + 2 * HOUR, &which), SCHEDULE_VERIFY);
    assert_int_equal(which, 1);
}

TEST(due_times_follow_the_hosts_clock) {
    assert_int_equal(setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3", 1), 0);
    tzset();
    assert_int_equal(schedule_last_due_time(at(2026, 1, 10, 2), 180), at(2026, 1, 10, 2));
    assert_int_equal(schedule_last_due_time(at(2026, 1, 10, 2) - 1, 180), at(2026, 1, 9, 2));
    assert_int_equal(schedule_last_due_time(at(2026, 7, 1, 0), 180), at(2026, 6, 30, 1));
    assert_int_equal(schedule_last_due_time(at(2026, 1, 1, 0), 0), at(2025, 12, 31, 23));
    /* 02:30 does not exist on this day. */
    int64_t due_s = schedule_last_due_time(at(2026, 3, 29, 12), 150);
    assert_true(due_s >= at(2026, 3, 29, 0) && due_s <= at(2026, 3, 29, 2));
    assert_int_equal(unsetenv("TZ"), 0);
    tzset();
}

TEST(partial_backups_displace_nothing_and_are_limited) {
    size_t which;
    int64_t now_s = at(2026, 1, 20, 4);
    start();
    add(at(2026, 1, 1, 3), PROVED);
    add(at(2026, 1, 2, 3), WHOLE);
    for (int day = 3; day <= 20; day++) {
        add(at(2026, 1, day, 3), UNFINISHED);
        f.entries[f.backups.n - 1].partial = true;
    }
    assert_kept(&(struct retention_counts){2, 0, 0}, now_s,
                "2026-01-01 2026-01-02 2026-01-18 2026-01-19 2026-01-20 ");
    assert_int_equal(plan(1, 1, now_s), at(2026, 1, 1, 3));
    assert_int_equal(schedule_next(&f.backups, now_s, now_s - HOUR, &which), SCHEDULE_CREATE);
    add(now_s, PROVED);
    assert_kept(&(struct retention_counts){2, 0, 0}, now_s + 3 * DAY, "2026-01-01 2026-01-20 ");
}
