#include "formats/transfer/tally.h"

#include "base/json.h"
#include "base/plural.h"

uint64_t import_tally_total(const struct import_tally *tally) {
    return tally->n_copied + tally->n_expired + tally->n_excluded + tally->n_skipped;
}

bool import_tally_has_all_keys(const struct import_tally *tally) {
    return tally->source == SOURCE_COMPLETE && tally->n_skipped == 0;
}

enum import_objection import_tally_check(const struct import_tally *tally,
                                         struct import_consent consent) {
    if (tally->source == SOURCE_STALE && !consent.allows_stale) {
        return OBJECTION_STALE;
    }
    if (tally->n_skipped > 0 && !consent.allows_skipped) {
        return OBJECTION_SKIPPED;
    }
    return tally->n_copied == 0 && !consent.allows_empty ? OBJECTION_EMPTY : OBJECTION_NONE;
}

const char *import_tally_describe(const struct import_tally *tally, bool is_stored,
                                  char text[TALLY_TEXT_SIZE]) {
    snprintf(text, TALLY_TEXT_SIZE,
             "%s: %" PRIu64 " %s, %" PRIu64 " expired, %" PRIu64 " excluded on request, %" PRIu64
             " skipped",
             COUNTED(import_tally_total(tally), "key"), tally->n_copied,
             is_stored ? "copied" : "to copy", tally->n_expired, tally->n_excluded,
             tally->n_skipped);
    return text;
}

static void put_count(struct buffer *out, const char *name, uint64_t count) {
    if (count > 0) {
        json_put_unsigned(out, name, count);
    }
}

void import_tally_put(const struct import_tally *tally, struct buffer *out) {
    put_count(out, "expired", tally->n_expired);
    put_count(out, "excluded", tally->n_excluded);
    put_count(out, "skipped", tally->n_skipped);
    if (tally->source == SOURCE_STALE) {
        json_put_bool(out, "stale", true);
    }
}
