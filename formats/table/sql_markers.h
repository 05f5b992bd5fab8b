/* Tracks the statements and comments that dump tools write in pairs, such as BEGIN and COMMIT. A
 * dump that is cut between two statements is valid SQL, so only an unclosed pair reveals the cut.
 */
#pragma once

#include "base/bytes.h"

enum sql_marker {
    SQL_MARKER_TRANSACTION,
    SQL_MARKER_LOCK,
    SQL_MARKER_PG_DUMP,
    SQL_MARKER_PG_DUMPALL,
    SQL_MARKER_MYSQLDUMP,
    SQL_MARKERS
};

/* A zeroed struct has seen no marker. */
struct sql_markers {
    unsigned opened;   /* a bit for each marker that has been opened at any time */
    unsigned unclosed; /* a bit for each that is open now */
    /* Something has followed the rows of the wanted table. Dump tools write all rows of a table
     * together, so a later cut has removed none of them. */
    bool is_past_rows;
};

/* A parser may repeat these calls when it reads a statement again. */
void sql_markers_set(struct sql_markers *markers, enum sql_marker marker, bool is_open);
void sql_markers_read_comment(struct sql_markers *markers, struct slice comment);
/* Returns the closing text of an unclosed pair, or NULL. */
const char *sql_markers_missing(const struct sql_markers *markers);
/* Whether a statement has opened a pair, such as a transaction, that is still unclosed. */
bool sql_markers_have_open_statement(const struct sql_markers *markers);
