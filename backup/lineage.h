/* Decides whose backups in a target a restore may use.
 *
 * Every bootstrap, restore and forced recovery gives a cluster a new ID, and so starts a new
 * history, which the target stores under NAME-ID. A restored history has a parent
 * (backup/format/origin.h). It *continues* the parent if the target shows no activity of the parent
 * after the restored cluster started. A restore drill does not continue production, because
 * production keeps running. */
#pragma once

#include <stdio.h>

#include "backup/backups.h"
#include "backup/format/origin.h"

/* All strings are required, and are empty if they are not given or not known. */
struct lineage_request {
    const char *selected;   /* the user's choice: NAME or NAME-ID */
    const char *name;       /* the name of the cluster that the restore is for */
    const char *own;        /* NAME-ID, if that cluster exists already */
    const char *own_origin; /* its origin, in case that the target does not record it yet */
    uint64_t until_ms;      /* the time to restore, or UINT64_MAX for the latest state */
};

struct lineage_step {
    char history[BACKUPS_CLUSTER_DIR_SIZE];
    /* Where the previous step branched from this history. NULL means that all of it may be used. */
    struct origin *branch;
};

struct lineage {
    /* The chosen history, and then those of its ancestors that can provide the requested time. */
    struct lineage_step *steps;
    size_t n_steps;
    char name[BACKUP_NAME_SIZE]; /* of the chosen cluster */
    struct buffer choices;       /* after a refusal, a line for each history to choose from */
};

/* Chooses the selected history, or else the cluster's own. If the target has nothing of either, it
 * chooses by name: among the histories that had begun by the requested time, the one that continues
 * all others. Fails with ERROR_MISSING if there is no such history. `backups` lists the whole
 * target; if none of them is finished, the result has no steps. Those of the steps are put in the
 * order of their history. Call lineage_free() in any case. */
enum error_code lineage_choose(struct store *store, struct backups *backups,
                               const struct lineage_request *request, struct lineage *lineage,
                               struct error *error);
/* Prints the histories that the user must choose from, if lineage_choose() found any. */
void lineage_print_choices(const struct lineage *lineage, const char *program, FILE *to);
void lineage_free(struct lineage *lineage);

/* Returns the NAME of a NAME-ID, or an empty slice if `history` has another form. */
struct slice lineage_name(struct slice history);
/* Whether a backup of the step's history contains nothing from after the branch. */
bool lineage_includes(const struct lineage_step *step, const struct backup_manifest *manifest);
