/* The keys that `project restore` merges into a live project. */
#pragma once

#include "client/cli/commands.h"
#include "formats/entries.h"

struct key_selection {
    struct cli *cli;
    const char *pattern; /* may be NULL */
    bool has_matched;
    uint64_t database; /* LIMIT_DATABASES for all */
    struct key_set named;
    struct key_set found; /* those of the named keys that the backup has */
};

/* Reads the options, and the keys from words[first] on. Free the selection even after an error. */
int key_selection_parse(struct key_selection *selection, struct cli *cli,
                        const struct arguments *arguments, int first);
/* The filter of an import. It also lists each selected key on standard output. */
bool key_selection_accepts(void *data, const struct entry *entry);
/* Returns EXIT_NEGATIVE_RESULT after naming what was requested but not found. */
int key_selection_report_missing(const struct key_selection *selection);
void key_selection_free(struct key_selection *selection);
