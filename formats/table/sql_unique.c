#include "formats/table/sql_unique.h"

/* These exceed what a database permits, and bound the memory that a file can use. */
enum { NAMES_MAX = 64, NAME_BYTES_MAX = 256 };

static void add_name(struct key_set *names, struct slice name) {
    if (names->count < NAMES_MAX && name.size <= NAME_BYTES_MAX) {
        key_set_add(names, name);
    }
}

/* Reads the rest of (NAME, ...). A name may have a suffix, such as a prefix length or DESC. */
static void read_list(struct sql_text *text, struct key_set *parts) {
    struct key_set names = {0};
    struct buffer name = {0};
    bool has_key = false;
    do {
        name.size = 0;
        if (sql_parse_name(text, &name) == ROW_OK && name.size > 0) {
            has_key |= slice_equal_nocase(buffer_slice(&name), "key");
            add_name(&names, buffer_slice(&name));
        }
    } while (sql_skip_list_item(text) == ROW_OK && sql_accept_char(text, ','));
    struct slice part;
    for (size_t at = 0; has_key && key_set_next(&names, &at, &part);) {
        add_name(parts, part);
    }
    buffer_free(&name);
    key_set_free(&names);
}

void sql_find_key_parts(struct sql_text text, bool is_index, struct key_set *parts) {
    bool expects_list = is_index;
    unsigned ignored = 0;
    for (sql_skip_space(&text); sql_peek(&text, 0) >= 0; sql_skip_space(&text)) {
        if (sql_accept_word(&text, "PRIMARY") || sql_accept_word(&text, "UNIQUE")) {
            expects_list = true;
        } else if (expects_list && sql_accept_char(&text, '(')) {
            read_list(&text, parts);
            expects_list = false;
        } else if (sql_accept_char(&text, ',')) { /* A column's own constraint has no list. */
            expects_list = false;
        } else if (sql_skip_token(&text, &ignored) != ROW_OK) {
            return;
        }
    }
}
