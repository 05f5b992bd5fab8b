#include "base/glob.h"

#include "base/mem.h"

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

/* Gives up, and returns false, once *steps exceeds `max_steps`. */
static bool match(struct slice pattern, struct slice text, bool ignore_case, uint64_t *steps,
                  uint64_t max_steps) {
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
        if (!has_star || *steps > max_steps) {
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
    return match(pattern, text, ignore_case, &steps, UINT64_MAX);
}

bool glob_match_counted(struct slice pattern, struct slice text, uint64_t *steps) {
    *steps += pattern.size; /* match() counts only the cost of backtracking */
    return match(pattern, text, false, steps, UINT64_MAX);
}

enum { BYTE_VALUES = 256, WORD_BITS = 64 };

/* Tracks all partial matches at once (the Shift-And algorithm). Bit n of `states` is set if the
 * text so far can match the first n elements of the pattern. A star is not an element, but lets the
 * state before it persist. */
static bool match_in_parallel(struct slice pattern, struct slice text, size_t n_words) {
    uint64_t *accepts = mem_zalloc((BYTE_VALUES + 2) * n_words, sizeof *accepts);
    uint64_t *stars = accepts + BYTE_VALUES * n_words;
    uint64_t *states = stars + n_words;
    size_t n = 0;
    for (size_t at = 0; at < pattern.size;) {
        uint64_t bit = UINT64_C(1) << n % WORD_BITS;
        if (pattern.data[at] == '*') {
            stars[n / WORD_BITS] |= bit;
            at++;
            continue;
        }
        for (size_t c = 0, start = at; c < BYTE_VALUES; c++) {
            at = start;
            if (match_one(pattern, &at, (uint8_t)c, false)) {
                accepts[c * n_words + n / WORD_BITS] |= bit;
            }
        }
        n++;
    }
    states[0] = 1;
    for (size_t i = 0; i < text.size; i++) {
        uint64_t carry = 0;
        for (size_t word = 0; word <= n / WORD_BITS; word++) {
            uint64_t advancing = states[word] & accepts[text.data[i] * n_words + word];
            states[word] = (states[word] & stars[word]) | advancing << 1 | carry;
            carry = advancing >> (WORD_BITS - 1);
        }
    }
    bool matches = (states[n / WORD_BITS] >> n % WORD_BITS & 1) != 0;
    mem_free(accepts);
    return matches;
}

bool glob_match_bounded(struct slice pattern, struct slice text, uint64_t *steps) {
    size_t n_words = pattern.size / WORD_BITS + 1;
    /* Backtracking is usually cheaper, so it may first use about as much as the setup would. */
    uint64_t max_steps = BYTE_VALUES * pattern.size, used = 0;
    bool matches = match(pattern, text, false, &used, max_steps);
    *steps += pattern.size + used;
    if (matches || used <= max_steps) {
        return matches;
    }
    *steps += max_steps + text.size * n_words;
    return match_in_parallel(pattern, text, n_words);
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
