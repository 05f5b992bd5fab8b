/* The command table, which drives command-line parsing, --help, the manual page and shell
 * completion. */
#pragma once

#include <stdbool.h>
#include <stddef.h>

#include "client/cli/cli.h"

enum { COMMAND_OPTIONS_MAX = 28, COMMAND_WORDS_MAX = 3 };

struct option {
    const char *name;    /* without the dashes; NULL ends a list */
    char letter;         /* 0: none */
    const char *value;   /* placeholder; NULL: a flag */
    const char *choices; /* words to complete with, "@file" for files, or NULL */
    const char *help;
};

struct command;

struct arguments {
    const struct command *command; /* NULL if another command is the caller: no option is set */
    const char *options[COMMAND_OPTIONS_MAX]; /* in table order; "" for a flag, NULL if absent */
    char **words;                             /* the arguments after the command's name */
    int n_words;
};

struct command {
    const char *name;      /* one to three words */
    const char *arguments; /* as in "KEY [VALUE]"; "" for none */
    const char *summary;   /* one line */
    const char *text;      /* the full description, with blank lines between paragraphs */
    int min_words;
    int max_words; /* -1: any number */
    /* NULL for commands that help.c answers from this table, without a cluster. */
    int (*run)(struct cli *cli, const struct arguments *arguments);
    const char *choices; /* words that the first argument can be, or "@file", or NULL */
    struct option options[COMMAND_OPTIONS_MAX];
};

/* The option of that name, or of that letter unless it is 0; NULL when the list has none. */
const struct option *option_find(const struct option *list, const char *name, size_t size,
                                 char letter);
/* The option's value, "" for a flag, NULL when it was not given. It must be in the command's table.
 */
const char *argument_option(const struct arguments *arguments, const char *name);
/* These parse a duration if the option was given, and return an exit code. */
int argument_duration(const struct cli *cli, const struct arguments *arguments, const char *name,
                      int64_t *ms);
int argument_within(struct cli *cli, const struct arguments *arguments, int64_t *within_ms);

extern const struct command command_table[];
extern const size_t command_count;
/* Options that every command accepts, listed after those of SETTING_LIST. */
extern const struct option common_options[];
extern const struct option setting_options[];

/* One meaning for each exit code, {code, text}; ends with a NULL text. */
struct exit_meaning {
    int code;
    const char *text;
};
extern const struct exit_meaning exit_meanings[];

/* The parsed command line. */
struct invocation {
    const struct command *command; /* NULL: none was named */
    struct arguments arguments;
    const char *config; /* --config */
    bool help;
    bool version;
};

/* Reads the command line; fills settings and flags of `cli`. Words and options point into argv,
 * whose words are moved to the front. Returns 0, or an exit code with the reason printed. */
int command_line_read(struct cli *cli, int argc, char **argv, struct invocation *invocation);

/* Prints the help of a command, or the overview if `command` is NULL. */
void help_print(struct cli *cli, const struct command *command);
/* Prints the manual page or a shell completion script, for the commands without `run`. */
int page_print(struct cli *cli, const struct arguments *arguments);

/* command_keys.c: keys on the command line. */

/* Appends the key in `word` to *out, decoded if --key-base64 is set. Each key needs its own buffer.
 * Set `may_be_empty` for a prefix. Returns 0, or EXIT_USAGE after printing the error. */
int key_read(const struct cli *cli, const struct arguments *arguments, const char *word,
             bool may_be_empty, struct buffer *out);

ikv_bytes key_bytes(const struct buffer *buffer);
/* Reports that the key does not exist, and returns EXIT_NEGATIVE_RESULT. */
int key_print_missing(struct cli *cli, const struct buffer *key);

/* command_plan.c: returns the node's `state` in a CLUSTER PLAN reply, or an empty slice. */
struct slice plan_state_of(const ikv_value *plan, uint64_t id);

/* command_*.c */
int run_get(struct cli *cli, const struct arguments *arguments);
int run_set(struct cli *cli, const struct arguments *arguments);
int run_type(struct cli *cli, const struct arguments *arguments);
int run_elements(struct cli *cli, const struct arguments *arguments);
int run_has(struct cli *cli, const struct arguments *arguments);
int run_delete(struct cli *cli, const struct arguments *arguments);
int run_clear(struct cli *cli, const struct arguments *arguments);
int run_list(struct cli *cli, const struct arguments *arguments);
int run_incr(struct cli *cli, const struct arguments *arguments);
int run_atomic(struct cli *cli, const struct arguments *arguments);
int run_queue_list(struct cli *cli, const struct arguments *arguments);
int run_queue_jobs(struct cli *cli, const struct arguments *arguments);
int run_queue_retry(struct cli *cli, const struct arguments *arguments);
int run_queue_cancel(struct cli *cli, const struct arguments *arguments);
int run_ttl(struct cli *cli, const struct arguments *arguments);
int run_slowlog(struct cli *cli, const struct arguments *arguments);
int run_prefixes(struct cli *cli, const struct arguments *arguments);
int run_hotkeys(struct cli *cli, const struct arguments *arguments);
int run_usage(struct cli *cli, const struct arguments *arguments);
int run_watch(struct cli *cli, const struct arguments *arguments);
int run_archive(struct cli *cli, const struct arguments *arguments);
int run_backup(struct cli *cli, const struct arguments *arguments);
int run_restore(struct cli *cli, const struct arguments *arguments);
int run_export(struct cli *cli, const struct arguments *arguments);
int run_compare(struct cli *cli, const struct arguments *arguments);
int run_import(struct cli *cli, const struct arguments *arguments);
int run_project_create(struct cli *cli, const struct arguments *arguments);
int run_project_list(struct cli *cli, const struct arguments *arguments);
int run_project_info(struct cli *cli, const struct arguments *arguments);
int run_project_restore(struct cli *cli, const struct arguments *arguments);
int run_project_undo_clear(struct cli *cli, const struct arguments *arguments);
int run_project_delete(struct cli *cli, const struct arguments *arguments);
int run_project_limits(struct cli *cli, const struct arguments *arguments);
int run_project_quota(struct cli *cli, const struct arguments *arguments);
int run_credential_create(struct cli *cli, const struct arguments *arguments);
int run_credential_list(struct cli *cli, const struct arguments *arguments);
int run_credential_revoke(struct cli *cli, const struct arguments *arguments);
int run_token_add(struct cli *cli, const struct arguments *arguments);
int run_token_list(struct cli *cli, const struct arguments *arguments);
int run_token_revoke(struct cli *cli, const struct arguments *arguments);
int run_cluster_add(struct cli *cli, const struct arguments *arguments);
int run_cluster_plan(struct cli *cli, const struct arguments *arguments);
int run_cluster_drain(struct cli *cli, const struct arguments *arguments);
int run_cluster_remove(struct cli *cli, const struct arguments *arguments);
int run_cluster_replace(struct cli *cli, const struct arguments *arguments);
int run_cluster_recover(struct cli *cli, const struct arguments *arguments);
/* Restores a shard from the target in --from into the data directory of this host's node. */
int restore_staged_copy(struct cli *cli, const struct arguments *arguments, uint64_t shard,
                        uint64_t slot);
int run_cluster_transfer(struct cli *cli, const struct arguments *arguments);
int run_cluster_rebalance(struct cli *cli, const struct arguments *arguments);
int run_cluster_split(struct cli *cli, const struct arguments *arguments);
int run_cluster_isolate(struct cli *cli, const struct arguments *arguments);
int run_cluster_level(struct cli *cli, const struct arguments *arguments);
int run_cluster_status(struct cli *cli, const struct arguments *arguments);
int run_bench(struct cli *cli, const struct arguments *arguments);
