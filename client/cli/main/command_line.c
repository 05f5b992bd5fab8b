/* Parses the command line with the command table. Options may appear anywhere before "--". */
#include <string.h>

#include "base/assert.h"
#include "base/nearest.h"
#include "base/redact.h"
#include "client/cli/commands.h"

const struct option setting_options[] = {
#define SETTING_OPTION(symbol, option, letter, placeholder, choices, help)                         \
    {option, letter, placeholder, choices, help},
    SETTING_LIST(SETTING_OPTION)
#undef SETTING_OPTION
        {NULL, 0, NULL, NULL, NULL}};

/* An option on the command line. */
struct seen {
    const struct option *option;
    const char *value;
};

enum { PARSED_OPTIONS_MAX = 64 };

struct parser {
    struct cli *cli;
    struct seen seen[PARSED_OPTIONS_MAX];
    int n_seen;
};

/* Finds the longest command name at the start of `words`. *used is its number of words. */
static const struct command *find_command(char **words, int n_words, int *used) {
    const struct command *best = NULL;
    for (size_t i = 0; i < command_count; i++) {
        const char *name = command_table[i].name;
        int n = 0;
        while (n < n_words && name != NULL) {
            size_t size = strcspn(name, " ");
            if (strlen(words[n]) != size || strncmp(words[n], name, size) != 0) {
                break;
            }
            n++;
            name = name[size] == ' ' ? name + size + 1 : NULL;
        }
        if (name == NULL && n > 0 && (best == NULL || n > *used)) {
            best = &command_table[i];
            *used = n;
        }
    }
    return best;
}

/* The command determines what an option means and whether it takes a value. Only common options may
 * therefore precede the command's name. */
static const struct option *find_option(const struct command *command, const char *name,
                                        size_t size, char letter) {
    const struct option *option =
        command != NULL ? option_find(command->options, name, size, letter) : NULL;
    option = option != NULL ? option : option_find(common_options, name, size, letter);
    return option != NULL ? option : option_find(setting_options, name, size, letter);
}

static int note_option(struct parser *parser, const struct option *option, const char *value) {
    if (parser->n_seen == PARSED_OPTIONS_MAX) {
        return cli_fail(parser->cli, EXIT_USAGE, "the command line has more than %d options",
                        PARSED_OPTIONS_MAX);
    }
    parser->seen[parser->n_seen++] = (struct seen){option, value};
    return EXIT_OK;
}

static void try_options(struct nearest *nearest, const struct option *options, size_t max) {
    for (size_t i = 0; i < max && options[i].name != NULL; i++) {
        nearest_try(nearest, slice_of(options[i].name));
    }
}

/* `size` is the length of the option's name in `text`. The value after it may be a password. */
static int unknown_option(const struct parser *parser, const struct command *command,
                          const char *text, size_t size) {
    struct nearest nearest = {.word = slice_make(text, size)};
    if (command != NULL) {
        try_options(&nearest, command->options, COMMAND_OPTIONS_MAX);
    }
    try_options(&nearest, common_options, SIZE_MAX);
    try_options(&nearest, setting_options, SIZE_MAX);
    bool is_near = text[1] == '-' && nearest.name[0] != '\0';
    return is_near ? cli_fail(parser->cli, EXIT_USAGE, "unknown option %.*s; did you mean --%s?",
                              (int)size, text, nearest.name)
                   : cli_fail(parser->cli, EXIT_USAGE,
                              "unknown option %.*s; see invoke-kv %s%s--help", (int)size, text,
                              command != NULL ? command->name : "", command != NULL ? " " : "");
}

/* Parses --name, --name=value or --name value. Advances *next if it uses the next argument. */
static int parse_long_option(struct parser *parser, const struct command *command, const char *text,
                             char ***next) {
    const char *equals = strchr(text, '=');
    size_t size = equals != NULL ? (size_t)(equals - text) - 2 : strlen(text) - 2;
    const struct option *option = find_option(command, text + 2, size, 0);
    if (option == NULL) {
        return unknown_option(parser, command, text, size + 2);
    }
    const char *value = equals != NULL ? equals + 1 : NULL;
    if (option->value == NULL && value != NULL) {
        return cli_fail(parser->cli, EXIT_USAGE, "--%s takes no value", option->name);
    }
    if (option->value != NULL && value == NULL) {
        value = **next;
        if (value == NULL) {
            return cli_fail(parser->cli, EXIT_USAGE, "--%s needs a value, %s", option->name,
                            option->value);
        }
        (*next)++;
    }
    return note_option(parser, option, value != NULL ? value : "");
}

/* -x, -xvalue, -x value, -xyz. */
static int parse_short_option(struct parser *parser, const struct command *command,
                              const char *text, char ***next) {
    for (const char *c = text + 1; *c != '\0'; c++) {
        const struct option *option = find_option(command, NULL, 0, *c);
        if (option == NULL) {
            return unknown_option(parser, command, text, (size_t)(c - text) + 1);
        }
        const char *value = "";
        if (option->value != NULL) {
            value = c[1] != '\0' ? c + 1 : **next;
            if (value == NULL) {
                return cli_fail(parser->cli, EXIT_USAGE, "-%c needs a value, %s", *c,
                                option->value);
            }
            *next += c[1] == '\0';
        }
        int code = note_option(parser, option, value);
        if (code != EXIT_OK || option->value != NULL) {
            return code;
        }
    }
    return EXIT_OK;
}

/* A single "-" and negative numbers are positional arguments. */
static bool is_option(const char *text) {
    return text[0] == '-' && text[1] != '\0' &&
           !(text[1] >= '0' && text[1] <= '9' &&
             strspn(text + 1, "0123456789") == strlen(text + 1) && strcmp(text, "-0") != 0);
}

static int set_option(struct cli *cli, struct invocation *invocation, const struct seen *seen) {
    const struct command *command = invocation->command;
    const struct option *option = seen->option;
    if (command != NULL && option >= command->options &&
        option < command->options + COMMAND_OPTIONS_MAX) {
        invocation->arguments.options[option - command->options] = seen->value;
        return EXIT_OK;
    }
    if (option >= setting_options && option < setting_options + SETTING_COUNT) {
        if (*seen->value == '\0') {
            return cli_fail(cli, EXIT_USAGE, "--%s is empty; give it a value or omit the option",
                            option->name);
        }
        settings_set(&cli->settings, (enum setting)(option - setting_options), seen->value,
                     FROM_OPTION);
    } else if (strcmp(option->name, "json") == 0) {
        cli->json = true;
    } else if (strcmp(option->name, "quiet") == 0) {
        cli->quiet = true;
    } else if (strcmp(option->name, "config") == 0) {
        invocation->config = seen->value;
    } else if (strcmp(option->name, "help") == 0) {
        invocation->help = true;
    } else {
        ASSERT(strcmp(option->name, "version") == 0);
        invocation->version = true;
    }
    return EXIT_OK;
}

static int check_argument_count(const struct cli *cli, const struct invocation *invocation) {
    const struct command *command = invocation->command;
    int n = invocation->arguments.n_words;
    if (n < command->min_words || (command->max_words >= 0 && n > command->max_words)) {
        return cli_fail(cli, EXIT_USAGE, "%s arguments; usage: invoke-kv %s%s%s",
                        n < command->min_words ? "too few" : "too many", command->name,
                        *command->arguments != '\0' ? " " : "", command->arguments);
    }
    return EXIT_OK;
}

static int fail_unknown_command(const struct cli *cli, char **words, int n_words) {
    if (n_words == 0) {
        return cli_fail(cli, EXIT_USAGE, "missing command; see invoke-kv --help");
    }
    size_t size = strlen(words[0]);
    struct nearest nearest = {.word = slice_of(words[0])};
    for (size_t i = 0; i < command_count; i++) {
        nearest_try(&nearest, slice_of(command_table[i].name));
        if (strncmp(command_table[i].name, words[0], size) == 0 &&
            command_table[i].name[size] == ' ') {
            return cli_fail(cli, EXIT_USAGE, "%s requires a subcommand; see invoke-kv --help",
                            words[0]);
        }
    }
    const char *hint = nearest_hint(&nearest);
    return cli_fail(cli, EXIT_USAGE, "unknown command %s%s", redact_value(words[0]),
                    *hint != '\0' ? hint : "; see invoke-kv --help");
}

int command_line_read(struct cli *cli, int argc, char **argv, struct invocation *invocation) {
    struct parser parser = {.cli = cli};
    char **next = argv + (argc > 0);
    char **words = next;
    int n_words = 0;
    bool ended = false;
    int used = 0;
    *invocation = (struct invocation){0};
    while (*next != NULL) {
        char *text = *next++;
        int code = EXIT_OK;
        if (ended || !is_option(text)) {
            words[n_words++] = text;
            /* Words after the longest possible command name are arguments. */
            if (n_words <= COMMAND_WORDS_MAX) {
                invocation->command = find_command(words, n_words, &used);
            }
        } else if (strcmp(text, "--") == 0) {
            ended = true;
        } else if (text[1] == '-') {
            code = parse_long_option(&parser, invocation->command, text, &next);
        } else {
            code = parse_short_option(&parser, invocation->command, text, &next);
        }
        if (code != EXIT_OK) {
            return code;
        }
    }
    for (int i = 0; i < parser.n_seen; i++) {
        int code = set_option(cli, invocation, &parser.seen[i]);
        if (code != EXIT_OK) {
            return code;
        }
    }
    invocation->arguments.command = invocation->command;
    invocation->arguments.words = words + used;
    invocation->arguments.n_words = n_words - used;
    if (invocation->help || invocation->version) {
        return EXIT_OK;
    }
    return invocation->command != NULL ? check_argument_count(cli, invocation)
                                       : fail_unknown_command(cli, words, n_words);
}
