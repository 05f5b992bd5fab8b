#include "backup/format/listing.h"

#include <ctype.h>
#include <inttypes.h>

#include "base/number.h"

const char *backup_state_name(enum backup_state state) {
    static const char *const names[BACKUP_STATES] = {[BACKUP_STATE_UNFINISHED] = "unfinished",
                                                     [BACKUP_STATE_UNVERIFIED] = "unverified",
                                                     [BACKUP_STATE_VERIFIED] = "verified",
                                                     [BACKUP_STATE_PARTIAL] = "partial",
                                                     [BACKUP_STATE_CORRUPT] = "corrupt"};
    return names[state];
}

void backup_listing_write(const struct backup_listing *listing, struct buffer *out) {
    buffer_printf(out, "%" PRIu64 " %d %u ", listing->total, listing->is_open, listing->n_windows);
    for (unsigned i = 0; i < listing->n_windows; i++) {
        buffer_printf(out, "%" PRIu64 " %" PRIu64 " ", listing->windows[i].from_ms,
                      listing->windows[i].to_ms);
    }
    for (unsigned i = 0; i < listing->n_backups; i++) {
        const struct listed_backup *backup = &listing->backups[i];
        buffer_printf(out, "%s %s %" PRIu64 " %" PRIu64 " ", backup->name,
                      backup_state_name(backup->state), backup->begun_ms, backup->bytes);
    }
}

static bool parse_number(struct slice word, uint64_t *number) {
    return number_parse_range(word, 0, INT64_MAX, number);
}

static bool parse_backup(const struct slice words[4], struct listed_backup *backup) {
    bool is_name = words[0].size > 0 && words[0].size < sizeof backup->name;
    for (size_t i = 0; i < words[0].size && is_name; i++) {
        is_name = isalnum(words[0].data[i]) != 0 || words[0].data[i] == '-';
    }
    slice_to_text(words[0], backup->name, sizeof backup->name);
    backup->state = 0;
    while (backup->state < BACKUP_STATES &&
           !slice_equal(words[1], slice_of(backup_state_name(backup->state)))) {
        backup->state++;
    }
    return is_name && backup->state < BACKUP_STATES && parse_number(words[2], &backup->begun_ms) &&
           parse_number(words[3], &backup->bytes);
}

bool backup_listing_parse(const struct slice *words, size_t n, struct backup_listing *listing) {
    uint64_t is_open = 0;
    uint64_t n_windows = 0;
    if (n < 3 || !parse_number(words[0], &listing->total) ||
        !number_parse_range(words[1], 0, 1, &is_open) ||
        !number_parse_range(words[2], is_open, LISTING_WINDOWS_MAX, &n_windows)) {
        return false;
    }
    size_t first_backup = 3 + 2 * n_windows;
    if (n < first_backup || (n - first_backup) % 4 != 0 ||
        (n - first_backup) / 4 > LISTING_BACKUPS_MAX) {
        return false;
    }
    listing->is_open = is_open != 0;
    listing->n_windows = (unsigned)n_windows;
    listing->n_backups = (unsigned)((n - first_backup) / 4);
    bool is_valid = true;
    for (size_t i = 0; i < listing->n_windows && is_valid; i++) {
        is_valid = parse_number(words[3 + 2 * i], &listing->windows[i].from_ms) &&
                   parse_number(words[4 + 2 * i], &listing->windows[i].to_ms);
    }
    for (size_t i = 0; i < listing->n_backups && is_valid; i++) {
        is_valid = parse_backup(&words[first_backup + 4 * i], &listing->backups[i]);
    }
    return is_valid;
}
