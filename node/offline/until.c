#include "node/offline/until.h"

#include <ctype.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>
#include <time.h>

#include "os/clock.h"

enum {
    YEAR_MIN = 2000,
    YEAR_MAX = 2999,
    HOUR_S = 3600,
    MINUTE_S = 60,
    NO_WEEKDAY = -1,
    ZONE_NAME_SIZE = 6
};

/* The parts parsed so far. Each may occur only once. */
struct parsed_time {
    struct tm date;
    unsigned ms;
    int weekday; /* NO_WEEKDAY if not given */
    bool has_year, has_month, has_day, has_time;
    bool has_am_pm; /* AM or PM */
    bool has_offset;
    int offset_s;
    char zone[ZONE_NAME_SIZE]; /* an abbreviation of the host's time zone; empty if not given */
};

static enum error_code refuse(const char *text, struct error *error) {
    return error_set(error, ERROR_INVALID,
                     "'%s' is not a valid time: use latest, or a local time like '2026-12-20 "
                     "14:03:07', optionally followed by Z for UTC or an offset such as +01:00",
                     text);
}

/* --- numbers ---------------------------------------------------------------------------------- */

static size_t count_digits(const char *text) {
    return strspn(text, "0123456789");
}

static int number_of(const char *text, size_t digits) {
    int number = 0;
    for (size_t i = 0; i < digits; i++) {
        number = 10 * number + text[i] - '0';
    }
    return number;
}

/* Parses a two-digit number from 0 to `most`. */
static bool take_two_digits(const char **at, int most, int *number) {
    if (!isdigit((unsigned char)(*at)[0]) || !isdigit((unsigned char)(*at)[1])) {
        return false;
    }
    *number = number_of(*at, 2);
    *at += 2;
    return *number <= most;
}

static bool take_one_of(const char **at, const char *marks) {
    if (**at == '\0' || strchr(marks, **at) == NULL) {
        return false;
    }
    (*at)++;
    return true;
}

/* Parses an optional fraction, such as .250 or ,250. Returns false for a separator without
 * digits. */
static bool take_fraction(const char **at, unsigned *ms) {
    unsigned weight = 100;
    if (!take_one_of(at, ".,")) {
        return true;
    }
    if (count_digits(*at) == 0) {
        return false;
    }
    for (; isdigit((unsigned char)**at); (*at)++) {
        *ms += (unsigned)(**at - '0') * weight;
        weight /= 10;
    }
    return true;
}

/* --- parts ------------------------------------------------------------------------------------ */

static bool set_year(struct parsed_time *parsed_time, int year) {
    bool good = !parsed_time->has_year && year >= YEAR_MIN && year <= YEAR_MAX;
    parsed_time->has_year = true;
    parsed_time->date.tm_year = year - 1900;
    return good;
}

/* January is 1. */
static bool set_month(struct parsed_time *parsed_time, int month) {
    bool good = !parsed_time->has_month && month >= 1 && month <= 12;
    parsed_time->has_month = true;
    parsed_time->date.tm_mon = month - 1;
    return good;
}

static bool set_day(struct parsed_time *parsed_time, int day) {
    bool good = !parsed_time->has_day && day >= 1 && day <= 31;
    parsed_time->has_day = true;
    parsed_time->date.tm_mday = day;
    return good;
}

/* Parses 14:03:07.250, or 140307 after a date without separators. Leaves *at after the time. */
static bool take_time(const char **at, bool has_marks, struct parsed_time *parsed_time) {
    struct tm *date = &parsed_time->date;
    if (parsed_time->has_time || !take_two_digits(at, 23, &date->tm_hour)) {
        return false;
    }
    parsed_time->has_time = true;
    bool has_minutes = has_marks ? take_one_of(at, ":") : count_digits(*at) > 0;
    if (!has_minutes) {
        return true;
    }
    if (!take_two_digits(at, 59, &date->tm_min)) {
        return false;
    }
    bool has_seconds = has_marks ? take_one_of(at, ":") : count_digits(*at) > 0;
    return !has_seconds ||
           (take_two_digits(at, 59, &date->tm_sec) && take_fraction(at, &parsed_time->ms));
}

/* +01, +0100 or +01:00 */
static bool take_offset(const char *text, struct parsed_time *parsed_time) {
    int hours = 0;
    int minutes = 0;
    int sign = *text == '-' ? -1 : 1;
    if (parsed_time->has_offset || parsed_time->zone[0] != '\0' || !take_one_of(&text, "+-") ||
        !take_two_digits(&text, 14, &hours)) {
        return false;
    }
    if (*text != '\0') {
        (void)take_one_of(&text, ":");
        if (!take_two_digits(&text, 59, &minutes)) {
            return false;
        }
    }
    parsed_time->has_offset = true;
    parsed_time->offset_s = sign * (hours * HOUR_S + minutes * MINUTE_S);
    return *text == '\0';
}

/* Z, UTC and GMT, or the name of a zone. */
static bool take_zone(const char *text, struct parsed_time *parsed_time) {
    static const char *const utc[] = {"Z", "UTC", "GMT"};
    if (*text == '+' || *text == '-') {
        return take_offset(text, parsed_time);
    }
    size_t size = strspn(text, "ABCDEFGHIJKLMNOPQRSTUVWXYZ");
    bool is_name =
        (size >= 3 && size < ZONE_NAME_SIZE && text[size] == '\0') || strcasecmp(text, "Z") == 0;
    if (parsed_time->has_offset || parsed_time->zone[0] != '\0' || !is_name) {
        return false;
    }
    for (unsigned i = 0; i < sizeof utc / sizeof utc[0]; i++) {
        parsed_time->has_offset = parsed_time->has_offset || strcasecmp(text, utc[i]) == 0;
    }
    if (!parsed_time->has_offset) {
        memcpy(parsed_time->zone, text, size + 1);
    }
    return true;
}

/* Returns the zero-based number of the name, as in struct tm, or -1. */
static int find_name(const char *text, const char *names, size_t size) {
    for (int i = 0; names[3 * i] != '\0'; i++) {
        if (size == 3 && strncasecmp(text, names + (size_t)3 * (size_t)i, 3) == 0) {
            return i;
        }
    }
    return -1;
}

/* Parses a name such as Sun, Dec, PM or CET. */
static bool take_name(const char *text, struct parsed_time *parsed_time) {
    size_t size = strlen(text);
    int month = find_name(text, "JanFebMarAprMayJunJulAugSepOctNovDec", size);
    int weekday = find_name(text, "SunMonTueWedThuFriSat", size);
    bool is_pm = strcasecmp(text, "PM") == 0;
    if (month >= 0) {
        return set_month(parsed_time, month + 1);
    }
    if (weekday >= 0) {
        bool is_first = parsed_time->weekday == NO_WEEKDAY;
        parsed_time->weekday = weekday;
        return is_first;
    }
    if (is_pm || strcasecmp(text, "AM") == 0) {
        int hour = parsed_time->date.tm_hour;
        bool good = !parsed_time->has_am_pm && parsed_time->has_time && hour >= 1 && hour <= 12;
        parsed_time->has_am_pm = true;
        parsed_time->date.tm_hour = hour % 12 + 12 * is_pm;
        return good;
    }
    return take_zone(text, parsed_time);
}

/* 2026-12-20 or, with its time, 2026-12-20T14:03:07Z or 20261220T140307Z. */
static bool take_date(const char *text, struct parsed_time *parsed_time) {
    bool has_marks = count_digits(text) == 4;
    int month = 0;
    int day = 0;
    if (!set_year(parsed_time, number_of(text, 4))) {
        return false;
    }
    text += 4;
    if ((has_marks && !take_one_of(&text, "-")) || !take_two_digits(&text, 12, &month) ||
        (has_marks && !take_one_of(&text, "-")) || !take_two_digits(&text, 31, &day) ||
        !set_month(parsed_time, month) || !set_day(parsed_time, day)) {
        return false;
    }
    if (*text == '\0') {
        return has_marks;
    }
    return take_one_of(&text, "Tt") && take_time(&text, has_marks, parsed_time) &&
           (*text == '\0' || take_zone(text, parsed_time));
}

/* Parses one space-separated word. */
static bool take_word(const char *text, struct parsed_time *parsed_time) {
    size_t digits = count_digits(text);
    char next = text[digits];
    if (digits == 0) {
        return *text == '+' || *text == '-' ? take_offset(text, parsed_time)
                                            : take_name(text, parsed_time);
    }
    if (next == '\0' && digits <= 2) {
        return set_day(parsed_time, number_of(text, digits));
    }
    if (next == '\0' && digits == 4) {
        return set_year(parsed_time, number_of(text, digits));
    }
    if (next == ':' && digits == 2) {
        return take_time(&text, true, parsed_time) &&
               (*text == '\0' || take_zone(text, parsed_time));
    }
    return ((digits == 4 && next == '-') || digits == 8) && take_date(text, parsed_time);
}

/* --- the whole timestamp ---------------------------------------------------------------------- */

/* Accepts the words in any order, because ISO 8601, PostgreSQL and `date` each use their own. */
static bool take_words(const char *text, struct parsed_time *parsed_time) {
    enum { WORD = 64 };
    while (*(text += strspn(text, " ")) != '\0') {
        char word[WORD];
        size_t size = strcspn(text, " ");
        size_t kept = text[size - 1] == ',' ? size - 1 : size; /* Sun, 20 Dec */
        if (kept == 0 || kept >= WORD) {
            return false;
        }
        memcpy(word, text, kept);
        word[kept] = '\0';
        if (!take_word(word, parsed_time)) {
            return false;
        }
        text += size;
    }
    return parsed_time->has_year && parsed_time->has_month && parsed_time->has_day &&
           parsed_time->has_time;
}

/* Parses a Unix time: 1797771787, 1797771787.25 or, in milliseconds, 1797771787250. */
static bool take_epoch(const char *text, uint64_t *ms) {
    enum { SECONDS = 10, MILLISECONDS = 13 };
    text += *text == '@';
    size_t digits = count_digits(text);
    uint64_t number = 0;
    unsigned fraction = 0;
    if (digits != SECONDS && digits != MILLISECONDS) {
        return false;
    }
    for (size_t i = 0; i < digits; i++) {
        number = 10 * number + (uint64_t)(text[i] - '0');
    }
    text += digits;
    if (digits == SECONDS && !take_fraction(&text, &fraction)) {
        return false;
    }
    *ms = digits == SECONDS ? number * 1000 + fraction : number;
    return *text == '\0';
}

static bool is_same(const struct tm *a, const struct tm *b) {
    return a->tm_year == b->tm_year && a->tm_mon == b->tm_mon && a->tm_mday == b->tm_mday &&
           a->tm_hour == b->tm_hour && a->tm_min == b->tm_min && a->tm_sec == b->tm_sec;
}

static enum error_code refuse_local(const char *text, const char *zone, unsigned n,
                                    struct error *error) {
    if (zone[0] != '\0') {
        return error_set(
            error, ERROR_INVALID,
            "%s: the local time zone was not %s at that time: use an offset such as +01:00", text,
            zone);
    }
    return error_set(
        error, ERROR_INVALID,
        n == 0 ? "%s does not exist in local time because the clocks were set forward: use UTC, "
                 "followed by Z"
               : "%s is ambiguous because the clocks were set back: use UTC, followed by Z",
        text);
}

/* A daylight saving change makes some local times ambiguous and skips others. */
static enum error_code from_local(const char *text, const struct parsed_time *parsed_time,
                                  time_t *seconds, struct error *error) {
    const struct tm *date = &parsed_time->date;
    const char *zone = parsed_time->zone;
    unsigned n = 0;
    for (int summer = 0; summer < 2; summer++) {
        struct tm tried = *date;
        struct tm shown;
        tried.tm_isdst = summer;
        time_t found = mktime(&tried);
        if (localtime_r(&found, &shown) != NULL && is_same(&shown, date) &&
            (zone[0] == '\0' || strcasecmp(shown.tm_zone, zone) == 0) &&
            (n == 0 || found != *seconds)) {
            *seconds = found;
            n++;
        }
    }
    return n == 1 ? ERROR_NONE : refuse_local(text, zone, n, error);
}

/* Returns false if the date does not exist or does not match the given weekday. */
static bool is_valid_date(const struct parsed_time *parsed_time, time_t *as_utc) {
    struct tm copy = parsed_time->date;
    struct tm shown;
    *as_utc = timegm(&copy);
    return gmtime_r(as_utc, &shown) != NULL && is_same(&shown, &parsed_time->date) &&
           (parsed_time->weekday == NO_WEEKDAY || parsed_time->weekday == shown.tm_wday);
}

enum error_code until_parse(const char *text, uint64_t *ms, struct error *error) {
    struct parsed_time parsed_time = {.weekday = NO_WEEKDAY};
    time_t seconds = 0;
    enum error_code code = ERROR_NONE;
    if (strcmp(text, "latest") == 0) {
        *ms = UNTIL_LATEST;
        return ERROR_NONE;
    }
    if (take_epoch(text, ms)) {
        return ERROR_NONE;
    }
    if (!take_words(text, &parsed_time)) {
        return refuse(text, error);
    }
    if (!is_valid_date(&parsed_time, &seconds)) {
        return error_set(error, ERROR_INVALID,
                         "%s: there is no such day, or the weekday does not match", text);
    }
    if (parsed_time.has_offset) {
        seconds -= parsed_time.offset_s;
    } else {
        code = from_local(text, &parsed_time, &seconds, error);
    }
    *ms = (uint64_t)seconds * 1000 + parsed_time.ms;
    return code;
}

void until_format(char text[UNTIL_TEXT_SIZE], uint64_t ms) {
    char date[32] = "";
    clock_format(date, sizeof date, "%Y-%m-%d %H:%M:%S", (time_t)(ms / 1000));
    snprintf(text, UNTIL_TEXT_SIZE, "%s.%03u UTC", date, (unsigned)(ms % 1000));
}
