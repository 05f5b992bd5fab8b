/* Reads the entries to import from a file or standard input, in any supported format and
 * encoding. */
#pragma once

#include "client/cli/commands.h"
#include "client/cli/transfer/import_limits.h"
#include "formats/entries.h"
#include "formats/input/text_input.h"
#include "formats/keyv.h"

struct import_file {
    struct cli *cli;
    const char *name; /* for messages */
    int handle;
    uint64_t size; /* 0: not known */
    struct text_input text;
    struct entries entries;
    struct keyv keyv;
    struct import_limits limits;
    bool is_dry;
    bool skips_refused;
    bool has_all_projects;   /* keyv.project then names the project of the current entry */
    struct buffer namespace; /* holds that name */
    uint64_t n_refused;      /* rows that were reported without ending the import */
    int refused_code;        /* the exit code of the first one */
    uint64_t n_expired;      /* entries skipped because they had expired */
    uint64_t n_foreign;      /* entries skipped because they belong to another Keyv namespace */
};

/* Opens the file in the first argument, or standard input, with the format options of the command
 * line. Returns 0, or prints the error and returns an exit code. Call import_file_close() in either
 * case. */
int import_file_open(struct import_file *file, struct cli *cli, const struct arguments *arguments);
void import_file_close(struct import_file *file);

/* Reads the next entry, which is valid until the next call. Returns 0 or an exit code. */
int import_file_next(struct import_file *file, struct entry *entry, bool *found);
/* Returns the number of file bytes consumed. */
uint64_t import_file_passed(const struct import_file *file);
/* Reports a row that cannot be imported. Returns 0 if the import continues, otherwise `code`. */
int import_file_refuse(struct import_file *file, int code, uint64_t line, const char *format, ...)
    __attribute__((format(printf, 4, 5)));
/* Prints notes about the data that was deliberately skipped. */
void import_file_tell(const struct import_file *file);
/* Adds the skipped columns, if any, to the JSON object in cli->out. */
void import_file_put(const struct import_file *file, struct cli *cli);

/* Parses --keyv. Returns 0, or EXIT_USAGE after printing the error. */
int keyv_choose(struct keyv *keyv, const struct cli *cli, const struct arguments *arguments);
