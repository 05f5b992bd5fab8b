/* Connects the import engine to a file or standard input, to the projects that receive its rows,
 * and to the messages and exit codes of the command line. */
#pragma once

#include "client/cli/commands.h"
#include "client/cli/progress.h"
#include "client/cli/transfer/cli_runner.h"
#include "client/cli/transfer/import_limits.h"
#include "formats/transfer/import.h"

/* What `import` takes from its options, and `project restore` chooses. */
struct import_mode {
    bool replaces;
    bool is_dry;
    bool is_confirmed;
    struct import_consent consent;
    const char *unpacked_path; /* if set, it is read in place of the compressed file */
    enum overdraft overdraft;
    bool restores_policies; /* A staged replacement sets the eviction policies of its header. */
    /* Optional. Returns false for an entry that must be left out. */
    bool (*selects)(void *data, const struct entry *entry);
    void *data;
};

struct import_file {
    struct import_mode mode;
    struct cli *cli;
    const char *name; /* for messages */
    int handle;
    struct importer importer;
    struct cli_runner runner;
    struct import_limits limits;
    struct progress progress;
    struct progress_state state;
    bool skips_refused;
    bool has_all_projects;   /* importer.keyv.project then names the project of the current entry */
    struct buffer namespace; /* holds that name */
    struct destination **projects; /* sorted by name */
    uint64_t n_projects;
    uint64_t n_new_projects; /* did not exist before the import */
    const struct destination *batch_project;
    ikv_project *batch_handle; /* only with has_all_projects */
    char batch_label[512];
    struct import_evictions evictions;
    uint64_t n_refused; /* rows that were reported without ending the import */
    int refused_code;   /* the exit code of the first one */
};

/* Opens the file in the first argument, or standard input, with the options of the command line.
 * Returns 0, or prints the error and returns an exit code. Call import_file_close() in either case.
 */
int import_file_open(struct import_file *file, struct cli *cli, const struct arguments *arguments,
                     const struct import_mode *mode);
void import_file_close(struct import_file *file);
/* Opens, imports and closes the file. It is defined in import_strategy.c. */
int import_file_run(struct cli *cli, const struct arguments *arguments,
                    const struct import_mode *mode);

/* Like importer_step(), but also stops for a signal while entries are being skipped. */
int import_file_step(struct import_file *file);
/* Call this just before a commit, because earlier evictions cannot affect the staged keys. */
int import_file_ignore_past_evictions(struct import_file *file);
/* Sets file->evictions after the last write, or warns that the cluster cannot be asked. */
int import_file_count_evictions(struct import_file *file);
/* Prints notes about the data that was deliberately skipped. */
void import_file_print_notes(const struct import_file *file);
/* Adds the keys and columns that were left out to the JSON object in cli->out. */
void import_file_put(const struct import_file *file, struct cli *cli);

/* These parse --max-keys and --keyv. They return 0, or EXIT_USAGE after printing the error.
 * *keys_max keeps its value if the option is absent. */
int import_choose_keys_max(const struct cli *cli, const struct arguments *arguments,
                           uint64_t *keys_max);
int keyv_choose(struct keyv_converter *keyv_converter, const struct cli *cli,
                const struct arguments *arguments);
