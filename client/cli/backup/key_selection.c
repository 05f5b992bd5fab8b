#include "client/cli/backup/key_selection.h"

#include "base/glob.h"
#include "base/json.h"
#include "base/number.h"

int key_selection_parse(struct key_selection *selection, struct cli *cli,
                        const struct arguments *arguments, int first) {
    const char *database = argument_option(arguments, "only-db");
    *selection = (struct key_selection){
        .cli = cli, .pattern = argument_option(arguments, "match"), .database = LIMIT_DATABASES};
    if (database != NULL &&
        !number_parse_range(slice_of(database), 0, LIMIT_DATABASES - 1, &selection->database)) {
        return cli_fail(cli, EXIT_USAGE, "--only-db must be 0 to %d, not '%s'", LIMIT_DATABASES - 1,
                        database);
    }
    int code = EXIT_OK;
    for (int i = first; i < arguments->n_words && code == EXIT_OK; i++) {
        struct buffer key = {0};
        code = key_read(cli, arguments, arguments->words[i], false, &key);
        if (code == EXIT_OK) {
            key_set_add(&selection->named, buffer_slice(&key));
        }
        buffer_free(&key);
    }
    return code;
}

static void list_key(struct cli *cli, const struct entry *entry) {
    if (cli->json) {
        json_open(&cli->out, NULL, '{');
        json_put_unsigned(&cli->out, "db", entry->database);
        json_put_bytes(&cli->out, "key", entry->key);
        cli_json_close(cli);
    } else {
        cli_print(cli, "db %u: ", entry->database);
        cli_put_readable(cli, entry->key);
        cli_put(cli, "\n", 1);
    }
    (void)cli_flush(cli); /* A failure is remembered until the command ends. */
}

bool key_selection_accepts(void *data, const struct entry *entry) {
    struct key_selection *selection = data;
    if (selection->database != LIMIT_DATABASES && selection->database != entry->database) {
        return false;
    }
    bool is_named = key_set_has(&selection->named, entry->key);
    bool matches =
        selection->pattern != NULL && glob_match(slice_of(selection->pattern), entry->key, false);
    selection->has_matched |= matches;
    if (is_named) {
        key_set_add(&selection->found, entry->key);
    }
    if ((is_named || matches) && entry->chunk.number == 0) {
        list_key(selection->cli, entry);
    }
    return is_named || matches;
}

int key_selection_report_missing(const struct key_selection *selection) {
    char label[ENTRIES_LABEL_SIZE];
    struct slice key;
    int code = EXIT_OK;
    for (size_t at = 0; key_set_next(&selection->named, &at, &key);) {
        if (!key_set_has(&selection->found, key)) {
            code = cli_fail(selection->cli, EXIT_NEGATIVE_RESULT,
                            "the key %s did not exist at that time, and was not changed",
                            entries_label(key, label));
        }
    }
    return selection->pattern == NULL || selection->has_matched
               ? code
               : cli_fail(selection->cli, EXIT_NEGATIVE_RESULT, "no key matched %s at that time",
                          selection->pattern);
}

void key_selection_free(struct key_selection *selection) {
    key_set_free(&selection->named);
    key_set_free(&selection->found);
}
