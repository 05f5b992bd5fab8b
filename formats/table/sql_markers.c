#include "formats/table/sql_markers.h"

#include "base/settings_text.h"

static const char *const closing_texts[SQL_MARKERS] = {
    [SQL_MARKER_TRANSACTION] = "COMMIT;",
    [SQL_MARKER_LOCK] = "UNLOCK TABLES;",
    [SQL_MARKER_PG_DUMP] = "-- PostgreSQL database dump complete",
    [SQL_MARKER_PG_DUMPALL] = "-- PostgreSQL database cluster dump complete",
    [SQL_MARKER_MYSQLDUMP] = "-- Dump completed"};

static const struct {
    const char *text;
    bool has_version; /* a version number follows the text */
    enum sql_marker marker;
} headers[] = {{"-- PostgreSQL database dump", false, SQL_MARKER_PG_DUMP},
               {"-- PostgreSQL database cluster dump", false, SQL_MARKER_PG_DUMPALL},
               {"-- MySQL dump ", true, SQL_MARKER_MYSQLDUMP},
               {"-- MariaDB dump ", true, SQL_MARKER_MYSQLDUMP}};

void sql_markers_set(struct sql_markers *markers, enum sql_marker marker, bool is_open) {
    unsigned bit = 1U << marker;
    markers->opened |= is_open ? bit : 0;
    markers->unclosed = is_open ? markers->unclosed | bit : markers->unclosed & ~bit;
}

static bool has_digit_at(struct slice text, size_t at) {
    return at < text.size && text.data[at] >= '0' && text.data[at] <= '9';
}

void sql_markers_read_comment(struct sql_markers *markers, struct slice comment) {
    comment = settings_text_trim(comment);
    /* pg_dump starts the section of each object with one of these. */
    markers->is_past_rows |=
        slice_has_prefix(comment, "-- Data for Name: ") || slice_has_prefix(comment, "-- Name: ");
    for (size_t i = 0; i < sizeof headers / sizeof headers[0]; i++) {
        size_t size = strlen(headers[i].text);
        if (slice_has_prefix(comment, closing_texts[headers[i].marker])) {
            sql_markers_set(markers, headers[i].marker, false);
        } else if (slice_has_prefix(comment, headers[i].text) &&
                   (headers[i].has_version ? has_digit_at(comment, size) : comment.size == size)) {
            sql_markers_set(markers, headers[i].marker, true);
        }
    }
}

const char *sql_markers_missing(const struct sql_markers *markers) {
    for (unsigned marker = 0; marker < SQL_MARKERS; marker++) {
        if ((markers->unclosed >> marker & 1) != 0) {
            return closing_texts[marker];
        }
    }
    return NULL;
}

bool sql_markers_have_open_statement(const struct sql_markers *markers) {
    return (markers->unclosed & (1U << SQL_MARKER_TRANSACTION | 1U << SQL_MARKER_LOCK)) != 0;
}
