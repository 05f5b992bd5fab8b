#include "formats/table/sql_name.h"

/* Each table name copies the current database and schema, and is looked up once for each of the
 * table's parents. No database needs longer names. */
enum { PLACE_BYTES_MAX = 1024, NAME_BYTES_MAX = 2 * PLACE_BYTES_MAX };

void sql_name_free(struct sql_name *name) {
    buffer_free(&name->database);
    buffer_free(&name->table);
}

static enum row_status parse_name_part(struct sql_text *text, struct sql_name *name) {
    sql_skip_space(text);
    name->is_quoted = !sql_is_word(sql_peek(text, 0));
    name->table.size = 0;
    return sql_parse_name(text, &name->table);
}

static void add_qualifier(struct sql_name *name, struct slice qualifier) {
    if (name->database.size > 0) {
        buffer_put_u8(&name->database, '.');
    }
    name->last_part = name->database.size;
    buffer_append_slice(&name->database, qualifier);
}

static enum row_status parse_table(struct sql_text *text, struct sql_name *name) {
    const struct sql_dialect *dialect = text->dialect;
    bool is_qualified = false;
    if (dialect->database.size + dialect->schema.size > PLACE_BYTES_MAX) {
        return sql_fail(text, "the name of the current database or schema is too long");
    }
    buffer_append_slice(&name->database, buffer_slice(&dialect->database));
    enum row_status status = parse_name_part(text, name);
    for (; status == ROW_OK && sql_accept_char(text, '.'); is_qualified = true) {
        if (!is_qualified && !dialect->has_schemas) { /* The qualifier overrides USE. */
            name->database.size = 0;
        }
        add_qualifier(name, buffer_slice(&name->table));
        status = parse_name_part(text, name);
    }
    if (!is_qualified && dialect->schema.size > 0) {
        name->before_path = name->database.size;
        add_qualifier(name, buffer_slice(&dialect->schema));
    }
    if (status == ROW_OK && name->database.size + name->table.size > NAME_BYTES_MAX) {
        return sql_fail(text, "the name of a table is too long");
    }
    return status;
}

/* Whether `wanted` is the table's name after the bytes `start` to `end` of its database's name. */
static bool has_qualified_name(const struct sql_name *name, size_t start, size_t end,
                               const char *wanted) {
    size_t size = end - start;
    return size > 0 && strlen(wanted) > size + 1 && wanted[size] == '.' &&
           memcmp(wanted, name->database.data + start, size) == 0 &&
           slice_equal_nocase(buffer_slice(&name->table), wanted + size + 1);
}

static bool is_wanted(const struct sql_name *name, const char *wanted) {
    return slice_equal_nocase(buffer_slice(&name->table), wanted) ||
           has_qualified_name(name, name->last_part, name->database.size, wanted) ||
           has_qualified_name(name, 0, name->database.size, wanted) ||
           has_qualified_name(name, 0, name->before_path, wanted);
}

enum row_status sql_name_parse(struct sql_text *text, const char *wanted, struct sql_name *name) {
    enum row_status status = parse_table(text, name);
    name->is_wanted = status == ROW_OK && is_wanted(name, wanted);
    return status;
}
