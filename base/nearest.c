#include "base/nearest.h"

#include <ctype.h>
#include <stdio.h>

/* Converts to lowercase and drops punctuation. Returns false if the result is empty or too long. */
static bool normalize(struct slice text, char out[NEAREST_NAME_MAX], size_t *size) {
    *size = 0;
    for (size_t i = 0; i < text.size; i++) {
        if (text.data[i] < 0x80 && !isalnum(text.data[i])) {
            continue;
        }
        if (*size == NEAREST_NAME_MAX) {
            return false;
        }
        out[(*size)++] = (char)tolower(text.data[i]);
    }
    return *size > 0;
}

static unsigned min_of(unsigned a, unsigned b) {
    return a < b ? a : b;
}

/* Computes the Levenshtein distance, keeping only one row of the matrix. */
static unsigned edit_distance(const char *a, size_t a_size, const char *b, size_t b_size) {
    unsigned row[NEAREST_NAME_MAX + 1];
    for (size_t j = 0; j <= b_size; j++) {
        row[j] = (unsigned)j;
    }
    for (size_t i = 0; i < a_size; i++) {
        unsigned diagonal = row[0];
        row[0] = (unsigned)i + 1;
        for (size_t j = 0; j < b_size; j++) {
            unsigned replaced = diagonal + (a[i] != b[j]);
            diagonal = row[j + 1];
            row[j + 1] = min_of(replaced, min_of(row[j], row[j + 1]) + 1);
        }
    }
    return row[b_size];
}

void nearest_try(struct nearest *nearest, struct slice name) {
    enum { PREFIX_MIN = 3 };
    char word[NEAREST_NAME_MAX];
    char known[NEAREST_NAME_MAX];
    size_t word_size, known_size;
    if (name.size > NEAREST_NAME_MAX || !normalize(nearest->word, word, &word_size) ||
        !normalize(name, known, &known_size)) {
        return;
    }
    size_t longer = word_size < known_size ? known_size : word_size;
    unsigned edits = edit_distance(word, word_size, known, known_size);
    /* A prefix, such as ttl for ttl_ms, counts as a single edit. */
    bool is_prefix =
        word_size >= PREFIX_MIN && word_size < known_size && memcmp(word, known, word_size) == 0;
    unsigned distance = is_prefix ? 1 : edits;
    if (2 * distance < longer && (nearest->name[0] == '\0' || distance < nearest->distance)) {
        nearest->distance = distance;
        nearest->edits = edits;
        slice_to_text(name, nearest->name, sizeof nearest->name);
    }
}

const char *nearest_hint(struct nearest *nearest) {
    nearest->hint[0] = '\0';
    if (nearest->name[0] != '\0') {
        snprintf(nearest->hint, sizeof nearest->hint, "; did you mean '%s'?", nearest->name);
    }
    return nearest->hint;
}
