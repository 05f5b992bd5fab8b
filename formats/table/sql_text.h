/* A tokenizer for the SQL dumps of PostgreSQL, SQLite and MySQL.
 *
 * A backslash in a string starts an escape in MySQL, and is literal elsewhere. The dialect is
 * detected from comments, settings, or the first string that is valid in only one dialect. While it
 * is unknown, a string with a backslash is rejected. */
#pragma once

#include "formats/table/row.h"
#include "formats/table/sql_markers.h"

enum sql_string_escaping {
    SQL_STRINGS_UNKNOWN,
    SQL_STRINGS_PLAIN,  /* a backslash is literal */
    SQL_STRINGS_ESCAPED /* a backslash begins an escape */
};

/* The dialect and other state that persists between statements. Zero means unknown. */
struct sql_dialect {
    enum sql_string_escaping strings;
    bool has_backticks;     /* around names, as MySQL has them */
    bool defaults_to_plain; /* treat an ambiguous string as plain instead of rejecting it */
    struct buffer database; /* from the latest USE or \connect */
    bool has_schemas;       /* it is from \connect, so a table's qualifier is a schema within it */
    struct buffer schema;   /* the first in search_path, or empty if that was not set */
    struct sql_markers markers;
};

/* Sets the dialect from --format: "mysql", or "sql" for any other. */
void sql_dialect_init(struct sql_dialect *dialect, const char *format);
void sql_dialect_free(struct sql_dialect *dialect);

struct sql_text {
    struct slice text;
    size_t at;
    bool is_whole;
    const char *reason; /* the error message for ROW_BAD */
    struct sql_dialect *dialect;
    bool is_between_statements; /* between statements, where \connect takes effect */
    bool follows_insert;        /* the previous word was INSERT or REPLACE */
    size_t insert_at;           /* offset after an INSERT INTO in the skipped statement, or 0 */
};

/* Records the reason and returns ROW_BAD. */
enum row_status sql_fail(struct sql_text *text, const char *reason);
/* Returns ROW_INCOMPLETE, or ROW_BAD at the end of the input. */
enum row_status sql_at_end(struct sql_text *text);

/* Returns the byte at offset `ahead` from the position, or -1 past the end. */
int sql_peek(const struct sql_text *text, size_t ahead);
bool sql_is_word(int c);
/* Skips white space, comments and psql commands, and uses them to detect the dialect. */
void sql_skip_space(struct sql_text *text);
/* These skip white space and consume the word or symbol if it matches. A word at the end of the
 * buffer does not match, because it may be incomplete. */
bool sql_accept_word(struct sql_text *text, const char *word);
bool sql_accept_char(struct sql_text *text, char sign);
bool sql_accept_any(struct sql_text *text, const char *const *words, size_t count);
#define SQL_ACCEPT_ANY(text, words) sql_accept_any(text, words, sizeof(words) / sizeof((words)[0]))

/* These consume a token and append its contents to `out`. A name may be quoted. A string has the
 * form '...', E'...' or, in MySQL, "...". */
enum row_status sql_parse_name(struct sql_text *text, struct buffer *out);
enum row_status sql_parse_string(struct sql_text *text, struct buffer *out);

/* Skips one token, which must exist. BEGIN and CASE increment *depth, and END decrements it. */
enum row_status sql_skip_token(struct sql_text *text, unsigned *depth);
/* Skips to the comma or parenthesis that ends an item of a list, such as a column definition. */
enum row_status sql_skip_list_item(struct sql_text *text);
/* Skips a statement and its semicolon, and returns ROW_NONE. With `has_body`, the statement
 * includes everything between BEGIN and END. */
enum row_status sql_skip_statement(struct sql_text *text, bool has_body);
/* Skips a statement that cannot contain an INSERT, so that one indicates a missing semicolon. */
enum row_status sql_skip_simple(struct sql_text *text);
/* Updates the string dialect from the settings in a statement. */
void sql_detect_dialect(struct sql_dialect *dialect, struct slice statement);
