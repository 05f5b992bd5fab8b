#include "client/cli/commands.h"
#include "client/cli/units.h"

const struct option *option_find(const struct option *list, const char *name, size_t size,
                                 char letter) {
    for (; list->name != NULL; list++) {
        bool named =
            name != NULL && strlen(list->name) == size && strncmp(list->name, name, size) == 0;
        if (named || (letter != 0 && list->letter == letter)) {
            return list;
        }
    }
    return NULL;
}

const char *argument_option(const struct arguments *arguments, const char *name) {
    if (arguments->command == NULL) {
        return NULL;
    }
    const struct option *list = arguments->command->options;
    const struct option *option = option_find(list, name, strlen(name), 0);
    ASSERT(option != NULL);
    return arguments->options[option - list];
}

int argument_duration(const struct cli *cli, const struct arguments *arguments, const char *name,
                      int64_t *ms) {
    const char *text = argument_option(arguments, name);
    if (text != NULL && !units_parse_duration(text, ms)) {
        return cli_fail(cli, EXIT_USAGE, "--%s: '%s' is not a duration, such as 60s", name, text);
    }
    return EXIT_OK;
}

int argument_within(struct cli *cli, const struct arguments *arguments, int64_t *within_ms) {
    return argument_duration(cli, arguments, "within", within_ms);
}
