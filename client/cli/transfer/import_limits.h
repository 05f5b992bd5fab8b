/* Finds out which limits the cluster would apply to an import, without changing any key. */
#pragma once

#include "client/cli/cli.h"
#include "formats/transfer/evictions.h"

/* Starts as {.cli = cli, .timeout_ms = ..., .is_optional = ...}. */
struct import_limits {
    struct cli *cli;
    uint32_t timeout_ms;    /* for requests that carry large values */
    bool is_optional;       /* a dry run checks the file even if it cannot use the cluster */
    bool is_unavailable;    /* in that case, every check passes from now on */
    size_t accepted_bytes;  /* the largest value size that is known to fit */
    size_t refused_bytes;   /* the smallest that is known not to fit, or 0 */
    uint64_t default_quota; /* 0 until it is requested; UINT64_MAX if unknown */
};

struct import_usage {
    bool is_missing; /* the project did not exist when it was looked up */
    struct project_space space;
};

/* A dry run never creates a project, and gets the default quota for a missing one.
 * Both return 0, or print the error and return an exit code. */
int import_limits_check_value(struct import_limits *limits, size_t size, bool *fits);
int import_limits_get_usage(struct import_limits *limits, ikv_project *project, bool may_create,
                            struct import_usage *usage);
/* Reads the figures that reveal evictions. A missing project has zeros, and is not created. */
int import_limits_get_space(struct import_limits *limits, ikv_project *project,
                            struct project_space *space);

enum overdraft { OVERDRAFT_NEVER, OVERDRAFT_IF_PERMITTED, OVERDRAFT_REQUIRED };
enum staging { STAGING_UNAVAILABLE, STAGING_WITHIN_QUOTA, STAGING_OVERDRAWS };
/* Finds out how the cluster can stage a replacement for this user. */
int import_limits_get_staging(struct import_limits *limits, enum overdraft overdraft,
                              enum staging *staging);
