#include "client/cli/dump/aof_manifest.h"

#include <hiredis/hiredis.h>
#include <limits.h>

static struct slice find_word(const sds *words, int count, const char *name) {
    for (int i = 0; i + 1 < count; i += 2) {
        if (strcasecmp(words[i], name) == 0) {
            return slice_of(words[i + 1]);
        }
    }
    return slice_of("");
}

static bool parse_line(struct slice line, char wanted_type, struct key_set *names) {
    int count = 0;
    char *text = slice_dup(line);
    sds *words = sdssplitargs(text, &count); /* Redis quotes a name that has special characters. */
    struct slice name = find_word(words, count, "file"), type = find_word(words, count, "type");
    bool is_valid = name.size > 0 && name.size <= NAME_MAX &&
                    memchr(name.data, '/', name.size) == NULL && type.size == 1 &&
                    strchr("bih", type.data[0]) != NULL;
    if (is_valid && type.data[0] == (uint8_t)wanted_type) {
        is_valid = key_set_add(names, name);
    }
    sdsfreesplitres(words, count);
    mem_free(text);
    return is_valid;
}

static bool add_files(struct slice text, char type, struct key_set *names) {
    while (text.size > 0) {
        struct slice line = slice_cut(&text, '\n');
        if (line.size > 0 && line.data[0] != '#' && !parse_line(line, type, names)) {
            return false;
        }
    }
    return true;
}

bool aof_manifest_parse(struct slice text, struct key_set *names) {
    return add_files(text, 'b', names) && names->count <= 1 && add_files(text, 'i', names) &&
           names->count > 0;
}
