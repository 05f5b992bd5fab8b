#include "formats/table/sql_definition.h"

#include "formats/table/sql_unique.h"

/* Skips past the next occurrence of a keyword outside parentheses, in a complete statement. */
static bool find_word(struct sql_text *text, const char *word) {
    unsigned ignored = 0;
    for (unsigned depth = 0; depth > 0 || !sql_accept_word(text, word);) {
        sql_skip_space(text);
        int c = sql_peek(text, 0);
        depth += c == '(';
        depth -= c == ')' && depth > 0;
        if (c < 0 || sql_skip_token(text, &ignored) != ROW_OK) {
            return false;
        }
    }
    return true;
}

/* --- columns ---------------------------------------------------------------------------------- */

/* Whether a word in CREATE TABLE starts a constraint. KEY is a column name except in MySQL. */
static bool is_constraint(const struct sql_text *text, struct slice word) {
    static const char *const words[] = {"CONSTRAINT", "PRIMARY", "UNIQUE", "FOREIGN",
                                        "CHECK",      "EXCLUDE", "INDEX",  "FULLTEXT",
                                        "SPATIAL",    "LIKE",    "NOT"};
    for (size_t i = 0; i < sizeof words / sizeof words[0]; i++) {
        if (slice_equal_nocase(word, words[i])) {
            return true;
        }
    }
    return slice_equal_nocase(word, "KEY") && text->dialect->strings == SQL_STRINGS_ESCAPED;
}

/* Reads a column or a constraint, up to the comma or parenthesis that ends it. */
static bool read_list_item(struct sql_text *text, struct sql_columns *columns) {
    static const char *const bytea[] = {"bytea", "\"bytea\""};
    struct buffer name = {0};
    sql_skip_space(text);
    bool is_quoted = !sql_is_word(sql_peek(text, 0));
    bool ok = sql_parse_name(text, &name) == ROW_OK;
    if (ok && (is_quoted || !is_constraint(text, buffer_slice(&name)))) {
        ok = sql_columns_add(columns, buffer_slice(&name), SQL_ACCEPT_ANY(text, bytea));
    }
    buffer_free(&name);
    return ok && sql_skip_list_item(text) == ROW_OK;
}

/* Reads the list that follows the table's name. If that fails, the columns stay undefined. */
static void read_own_columns(struct sql_text text, struct sql_columns *columns) {
    bool ok = sql_accept_char(&text, '(');
    if (ok && !sql_accept_char(&text, ')')) {
        do {
            ok = read_list_item(&text, columns);
        } while (ok && sql_accept_char(&text, ','));
    }
    if (!ok) {
        sql_columns_free(columns);
    }
    columns->is_defined = ok;
}

/* --- parents ---------------------------------------------------------------------------------- */

/* Skips to the first parent in CREATE TABLE, and returns the table's relation to its parents. */
static enum sql_relation find_parents(struct sql_text *text) {
    if (sql_accept_word(text, "PARTITION") && sql_accept_word(text, "OF")) {
        return SQL_PARTITION;
    }
    return find_word(text, "INHERITS") && sql_accept_char(text, '(') ? SQL_CHILD : SQL_UNRELATED;
}

/* Reads the parents of a table, links it to them, and collects their columns. */
static void read_parents(struct sql_text *text, const char *wanted, struct sql_catalog *catalog,
                         const struct sql_name *name, enum sql_relation relation,
                         struct sql_columns *inherited) {
    /* Linking a parent takes much longer than reading its name, and merging its columns even more.
     */
    enum { LINKED_PARENTS_MAX = 64, MERGED_PARENTS_MAX = 8 };
    bool has_parent = true;
    for (size_t i = 0; has_parent; i++) {
        if (i == LINKED_PARENTS_MAX) {
            sql_catalog_omit_links(catalog);
            return;
        }
        struct sql_name parent = {.table = {0}};
        struct sql_columns columns = {.bytea = 0};
        has_parent = sql_name_parse(text, wanted, &parent) == ROW_OK;
        if (has_parent) {
            sql_catalog_link(catalog, &parent, name, relation);
        }
        if (has_parent && i < MERGED_PARENTS_MAX) {
            sql_catalog_find(catalog, &parent, &columns);
        } else {
            columns.gap = SQL_DOUBT_LIMIT;
        }
        sql_columns_inherit(inherited, &columns);
        sql_columns_free(&columns);
        sql_name_free(&parent);
        has_parent = has_parent && sql_accept_char(text, ',');
    }
}

/* --- statements ------------------------------------------------------------------------------- */

static void read_create_table(struct sql_text text, const char *wanted, struct sql_catalog *catalog,
                              const struct sql_name *name) {
    bool is_pg_dump = (text.dialect->markers.unclosed & 1U << SQL_MARKER_PG_DUMP) != 0;
    struct sql_columns own = {.bytea = 0};
    struct sql_columns all = {.is_defined = true};
    read_own_columns(text, &own);
    enum sql_relation relation = find_parents(&text);
    if (relation != SQL_UNRELATED) {
        read_parents(&text, wanted, catalog, name, relation, &all);
    }
    if (relation == SQL_CHILD) { /* A partition has no columns of its own. */
        sql_columns_add_own(&all, &own, is_pg_dump);
    }
    sql_catalog_define(catalog, name, relation != SQL_UNRELATED ? &all : &own);
    sql_columns_free(&own);
    sql_columns_free(&all);
}

static void read_alter_table(struct sql_text text, const char *wanted, struct sql_catalog *catalog,
                             const struct sql_name *name) {
    struct sql_name other = {.table = {0}};
    if (sql_accept_word(&text, "ATTACH") && sql_accept_word(&text, "PARTITION") &&
        sql_name_parse(&text, wanted, &other) == ROW_OK) {
        sql_catalog_attach(catalog, name, &other);
    } else if (sql_accept_word(&text, "INHERIT") &&
               sql_name_parse(&text, wanted, &other) == ROW_OK) {
        sql_catalog_link(catalog, &other, name, SQL_CHILD);
    }
    sql_name_free(&other);
}

void sql_definition_read(struct sql_text text, enum sql_definition kind, const char *wanted,
                         struct sql_catalog *catalog, struct key_set *key_parts) {
    static const char *const before[] = {"IF", "NOT", "EXISTS", "ONLY"};
    if (kind == SQL_CREATE_UNIQUE_INDEX && !find_word(&text, "ON")) {
        return;
    }
    while (SQL_ACCEPT_ANY(&text, before)) {
    }
    struct sql_name name = {.table = {0}};
    bool has_name = sql_name_parse(&text, wanted, &name) == ROW_OK;
    if (name.is_wanted) {
        sql_find_key_parts(text, kind == SQL_CREATE_UNIQUE_INDEX, key_parts);
    }
    if (has_name && kind == SQL_CREATE_TABLE) {
        read_create_table(text, wanted, catalog, &name);
    } else if (has_name && kind == SQL_ALTER_TABLE) {
        read_alter_table(text, wanted, catalog, &name);
    }
    sql_name_free(&name);
}
