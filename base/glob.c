#include "base/glob.h"

static uint8_t fold_case(uint8_t c, bool ignore_case) {
    return ignore_case ? ascii_lower(c) : c;
}

/* Consumes and returns the character at *at, which may be escaped with a backslash. */
static uint8_t take_literal(struct slice pattern, size_t *at, bool ignore_case) {
    if (pattern.data[*at] == '\\' && *at + 1 < pattern.size) {
        ++*at;
    }
    return fold_case(pattern.data[(*at)++], ignore_case);
}

/* Matches `c` against the character class at *at, and advances past its ']' or to the end of the
 * pattern. As in Redis, any character after '-' ends a range, even ']', and an escaped character
 * never starts one. */
static bool match_class(struct slice pattern, size_t *at, uint8_t c, bool ignore_case) {
    ++*at;
    bool negated = *at < pattern.size && pattern.data[*at] == '^';
    if (negated) {
        ++*at;
    }
    bool found = false;
    while (*at < pattern.size && pattern.data[*at] != ']') {
        bool is_range =
            pattern.data[*at] != '\\' && *at + 2 < pattern.size && pattern.data[*at + 1] == '-';
        uint8_t low = take_literal(pattern, at, ignore_case);
        uint8_t high = low;
        if (is_range) {
            high = fold_case(pattern.data[*at + 1], ignore_case);
            *at += 2;
        }
        if (low > high) {
            uint8_t swap = low;
            low = high;
            high = swap;
        }
        found = found || (c >= low && c <= high);
    }
    if (*at < pattern.size) {
        ++*at;
    }
    return found != negated;
}

/* Matches one character of text against the pattern element at *at, which is not a star. */
static bool match_one(struct slice pattern, size_t *at, uint8_t c, bool ignore_case) {
    switch (pattern.data[*at]) {
    case '?':
        ++*at;
        return true;
    case '[':
        return match_class(pattern, at, c, ignore_case);
    default:
        return take_literal(pattern, at, ignore_case) == c;
    }
}

static bool match(struct slice pattern, struct slice text, bool ignore_case, uint64_t *steps) {
    size_t at = 0, i = 0;
    /* After a mismatch, backtrack to the last star and let it match one more byte. Earlier stars
     * never need to be retried. */
    size_t star_at = 0, star_i = 0;
    bool has_star = false;
    while (i < text.size) {
        if (at < pattern.size && pattern.data[at] == '*') {
            has_star = true;
            star_at = ++at;
            star_i = i;
            continue;
        }
        if (at < pattern.size &&
            match_one(pattern, &at, fold_case(text.data[i], ignore_case), ignore_case)) {
            i++;
            continue;
        }
        if (!has_star) {
            return false;
        }
        *steps += 1 + at - star_at;
        at = star_at;
        i = ++star_i;
    }
    while (at < pattern.size && pattern.data[at] == '*') {
        at++;
    }
    return at == pattern.size;
}

bool glob_match(struct slice pattern, struct slice text, bool ignore_case) {
    uint64_t steps = 0;
    return match(pattern, text, ignore_case, &steps);
}

bool glob_match_counted(struct slice pattern, struct slice text, uint64_t *steps) {
    *steps += pattern.size; /* match() counts only the cost of backtracking */
    return match(pattern, text, false, steps);
}

struct slice glob_literal_prefix(struct slice pattern) {
    for (size_t i = 0; i < pattern.size; i++) {
        uint8_t c = pattern.data[i];
        if (c == '*' || c == '?' || c == '[' || c == '\\') {
            return slice_make(pattern.data, i);
        }
    }
    return pattern;
}
