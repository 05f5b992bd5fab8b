/* Compares the operation table with that of each release, in tests/compat/COMMIT/operations.txt. A
 * replica cannot decode an operation that has changed, or that its feature level lacked when it was
 * released. tests/compat/README.md describes the files. */
#include <glob.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/number.h"
#include "node/machine/codec/state.h"
#include "tests/unit/test.h"

enum { NUMBERS = UINT8_MAX + 1, LINE_SIZE = 128 };

struct table {
    unsigned level;
    char lines[NUMBERS][LINE_SIZE]; /* empty for an unused number */
};

enum column { COLUMN_NUMBER = 0, COLUMN_LEVEL = 3, COLUMN_LETTERS = 4 };

static struct table current, released;

static void load_current(struct table *table) {
    static const char *const names[NUMBERS] = {
#define WRITE(name, number, ...) [number] = #name,
#define READ(name, number, ...) [number] = #name,
#include "protocol/commands/all.def"
    };
    *table = (struct table){.level = MACHINE_LEVEL_MAX};
    for (unsigned i = 0; i < NUMBERS; i++) {
        const struct command_rule *rule = command_rule_of(i);
        if (rule != NULL) {
            snprintf(table->lines[i], LINE_SIZE, "%u\t%s\t%s\t%d\t%s\t%d\t%d\n", i, names[i],
                     rule->is_write ? "write" : "read", rule->level,
                     rule->n_letters > 0 ? rule->args : "-", rule->repeats, rule->flags);
        }
    }
}

static struct slice field(const char *line, enum column column) {
    struct slice rest = slice_of(line);
    for (unsigned i = 0; i < column; i++) {
        (void)slice_cut(&rest, '\t');
    }
    return slice_cut(&rest, '\t');
}

static unsigned number_of(struct slice text) {
    uint64_t number = 0;
    assert_true(number_parse_range(text, 0, UINT8_MAX, &number));
    return (unsigned)number;
}

static void load_release(struct table *table, const char *folder) {
    char path[4096];
    char line[LINE_SIZE];
    snprintf(path, sizeof path, "%soperations.txt", folder);
    FILE *file = fopen(path, "r");
    if (file == NULL) {
        fail_msg("%s is missing; see tests/compat/README.md", path);
        return;
    }
    assert_non_null(fgets(line, sizeof line, file));
    struct slice header = slice_of(line);
    (void)slice_cut(&header, ' ');
    *table = (struct table){.level = number_of(slice_cut(&header, '\n'))};
    while (fgets(line, sizeof line, file) != NULL) {
        memcpy(table->lines[number_of(field(line, COLUMN_NUMBER))], line, sizeof line);
    }
    assert_int_equal(fclose(file), 0);
}

/* Up to level 4, some operations had other letters for the same encoding. */
static bool has_same_encoding(const char *old, const char *line) {
    const struct slice letters = field(old, COLUMN_LETTERS);
    size_t first = (size_t)((const char *)letters.data - old);
    bool is_same = strlen(old) == strlen(line);
    for (size_t i = 0; is_same && old[i] != '\0'; i++) {
        const char *synonyms = old[i] == 'n' ? "iol" : old[i] == 'f' ? "v" : "";
        bool is_letter = i >= first && i < first + letters.size;
        is_same = old[i] == line[i] || (is_letter && strchr(synonyms, line[i]) != NULL);
    }
    return is_same;
}

/* Returns an empty string if the operation with this number is compatible with the release. */
static const char *problem_of(unsigned number) {
    const char *old = released.lines[number];
    char line[LINE_SIZE];
    memcpy(line, current.lines[number], sizeof line);
    /* The records of earlier releases lack the last column, the flags. */
    char *flags = released.level < MACHINE_LEVEL_7 ? strrchr(line, '\t') : NULL;
    if (flags != NULL) {
        memcpy(flags, "\n", 2);
    }
    if (strcmp(old, line) == 0) {
        return "";
    }
    if (old[0] != '\0') {
        return released.level < MACHINE_LEVEL_5 && has_same_encoding(old, line) ? ""
                                                                                : "has changed";
    }
    unsigned level = number_of(field(line, COLUMN_LEVEL));
    if (level > current.level) {
        return "has a level above MACHINE_LEVEL_MAX";
    }
    /* Operations have declared their level since level 3. */
    return level > released.level || released.level < MACHINE_LEVEL_2
               ? ""
               : "is new, but has a released level";
}

static void record(const char *path) {
    FILE *file = fopen(path, "w");
    if (file == NULL) {
        fail_msg("cannot create %s", path);
        return;
    }
    fprintf(file, "level %u\n", current.level);
    for (unsigned i = 0; i < NUMBERS; i++) {
        fputs(current.lines[i], file);
    }
    assert_int_equal(fclose(file), 0);
}

TEST(the_table_is_compatible_with_every_release) {
    glob_t folders;
    const char *path = getenv("RECORD_OPERATIONS");
    load_current(&current);
    if (path != NULL) {
        record(path);
    }
    assert_int_equal(glob(SOURCE_DIR "/tests/compat/*/", 0, NULL, &folders), 0);
    unsigned newest = 0;
    for (size_t k = 0; k < folders.gl_pathc; k++) {
        load_release(&released, folders.gl_pathv[k]);
        newest = released.level > newest ? released.level : newest;
        for (unsigned i = 0; i < NUMBERS; i++) {
            if (problem_of(i)[0] != '\0') {
                fail_msg("%s: operation %u %s\n%s%s", folders.gl_pathv[k], i, problem_of(i),
                         released.lines[i], current.lines[i]);
            }
        }
    }
    globfree(&folders);
    assert_in_range(current.level, newest, newest + 1);
}

static const char *problem_with(unsigned number, const char *line) {
    load_release(&released, SOURCE_DIR "/tests/compat/2cf15cd1/");
    current.level = released.level + 1;
    snprintf(current.lines[number], LINE_SIZE, "%s", line);
    return problem_of(number);
}

TEST(any_change_to_a_released_operation_is_reported) {
    static const char *const changed[] = {"",
                                          "1\tAPPEND\twrite\t0\tkv\t0\t239\n",
                                          "1\tSET\tread\t0\tkv\t0\t239\n",
                                          "1\tSET\twrite\t8\tkv\t0\t239\n",
                                          "1\tSET\twrite\t0\tkn\t0\t239\n",
                                          "1\tSET\twrite\t0\tkv\t2\t239\n",
                                          "1\tSET\twrite\t0\tkv\t0\t255\n"};
    assert_string_equal(problem_with(1, "1\tSET\twrite\t0\tkv\t0\t239\n"), "");
    for (size_t i = 0; i < sizeof changed / sizeof changed[0]; i++) {
        assert_string_equal(problem_with(1, changed[i]), "has changed");
    }
}

TEST(a_new_operation_needs_the_unreleased_level) {
    assert_string_equal(problem_with(250, "250\tNEW\twrite\t8\tk\t0\t0\n"), "");
    assert_string_not_equal(problem_with(250, "250\tNEW\twrite\t0\tk\t0\t0\n"), "");
    assert_string_not_equal(problem_with(250, "250\tNEW\twrite\t7\tk\t0\t0\n"), "");
    assert_string_not_equal(problem_with(250, "250\tNEW\twrite\t9\tk\t0\t0\n"), "");
}

TEST(the_escape_to_wider_numbers_is_unused) {
    assert_null(command_rule_of(UINT8_MAX));
}
