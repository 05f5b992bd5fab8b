/* Blanks, words, names and texts of SQL, as dumps of PostgreSQL, SQLite and MySQL have them.
 *
 * A backslash within '' is itself, but for MySQL it stands before what would be misread. Who wrote
 * a dump shows by its comments, its settings, or the first text that makes sense one way only; else
 * a text with a backslash is refused. Pure. */
#pragma once

#include "formats/row.h"

enum sql_strings {
    SQL_STRINGS_UNKNOWN,
    SQL_STRINGS_PLAIN,  /* a backslash is one */
    SQL_STRINGS_ESCAPED /* a backslash begins an escape */
};

/* What holds from one statement to the next. A zeroed struct knows nothing. */
struct sql_writer {
    enum sql_strings strings;
    bool has_backticks;     /* around names, as MySQL has them */
    bool is_plain_else;     /* of a text that does not tell: plain, rather than refused */
    struct buffer database; /* that USE or \connect named last */
};

/* What --format says: mysql, or sql for any other. */
void sql_writer_name(struct sql_writer *writer, const char *format);

struct sql_text {
    struct slice text;
    size_t at;
    bool is_whole;
    const char *reason; /* of ROW_BAD */
    struct sql_writer *writer;
    bool is_between;       /* statements, where \connect counts */
    bool is_behind_insert; /* the word that was passed last is INSERT or REPLACE */
    size_t insert_at;      /* behind an INSERT INTO in the statement that was passed; 0: none */
};

/* ROW_BAD for this reason. */
enum row_status sql_bad(struct sql_text *text, const char *reason);
/* ROW_MORE, or ROW_BAD where nothing follows. */
enum row_status sql_at_end(struct sql_text *text);

/* The byte so far ahead, -1 behind the end. */
int sql_peek(const struct sql_text *text, size_t ahead);
bool sql_is_word(int c);
/* Passes blanks, comments and psql's commands; learns from them who wrote the dump. */
void sql_skip_space(struct sql_text *text);
/* Passes blanks, and the word or sign if it is this one. A word at the end may go on: false. */
bool sql_take_word(struct sql_text *text, const char *word);
bool sql_take_sign(struct sql_text *text, char sign);

/* Append what they pass: a name, in quotes or not; a text in '', with E before it or not, or in ""
 * as MySQL may have it. */
enum row_status sql_take_name(struct sql_text *text, struct buffer *out);
enum row_status sql_take_string(struct sql_text *text, struct buffer *out);

/* Passes a word, a name, a text or a sign, which must be there. BEGIN and CASE add to *depth, END
 * takes away. */
enum row_status sql_pass_token(struct sql_text *text, unsigned *depth);
/* Passes a statement with the ; that ends it: ROW_NONE. `has_body`: what stands between BEGIN and
 * END belongs to it. */
enum row_status sql_pass_statement(struct sql_text *text, bool has_body);
/* The same for one that holds no INSERT of its own: another one in it lost the ; before it. */
enum row_status sql_pass_simple(struct sql_text *text);
/* What the settings in a statement say of texts. */
void sql_learn(struct sql_writer *writer, struct slice statement);
