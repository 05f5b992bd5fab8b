#include "client/cli/commands.h"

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
