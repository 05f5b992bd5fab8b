/* What applying a command needs, and what the commands share. For apply*.c only.
 *
 * A command that is refused fills an error result and changes nothing; the functions return an
 * error only when the file cannot be read or written. */
#pragma once

#include "node/machine/machine_internal.h"

struct batch_context {
    struct machine *machine;
    uint64_t index;  /* of the entry; version of the rows that it writes */
    uint64_t now_ms; /* what expiries count from and are compared with */
    uint64_t default_quota;
    bool *script_lost;       /* a SCRIPT of this entry had no effect */
    struct project *project; /* of the command; NULL: there was none when it began */
};

/* One key as a command found it. */
struct target {
    struct project *project; /* NULL when it does not exist yet */
    struct slice key;
    struct row row;
};

typedef enum error_code (*apply_handler)(const struct batch_context *batch,
                                         const struct command *command, struct result *result,
                                         struct error *error);

/* NULL when it does not exist. */
struct project *apply_existing_project(const struct batch_context *batch,
                                       const struct command *command);

/* Next argument that is a number. */
uint64_t apply_next_number(struct reader *args);

enum error_code apply_find(const struct batch_context *batch, const struct command *command,
                           struct slice key, struct target *target, struct error *error);
/* The same, and puts the value into the empty buffer `value`. */
enum error_code apply_get(const struct batch_context *batch, const struct command *command,
                          struct slice key, struct target *target, struct buffer *value,
                          struct error *error);

/* Absolute expiry that the command asks for, 0 for none; `kept_ms` is what KEEPTTL keeps. False
 * when the sum leaves the range of times. */
bool apply_expiry(const struct batch_context *batch, const struct command *command,
                  uint64_t kept_ms, uint64_t *expires_at_ms);
bool apply_is_past(const struct batch_context *batch, const struct command *command,
                   uint64_t expires_at_ms);

/* Makes the result an error unless the project may take `added` bytes for `removed` ones. Purges
 * expired keys as far as that is needed to stay within the quota. */
enum error_code apply_check_quota(const struct batch_context *batch, const struct command *command,
                                  uint64_t added, uint64_t removed, struct result *result,
                                  struct error *error);
/* Whether a value of this size is within the command's limit; otherwise fills the result. */
bool apply_fits_limit(uint64_t size, uint64_t limit, struct result *result);
/* The command's project, created when it does not exist; NULL with the result filled when no more
 * can be created. */
struct project *apply_project(const struct batch_context *batch, const struct command *command,
                              struct result *result);

/* Reads a token from the arguments. Returns false and fills the result if it is invalid. */
bool apply_read_token(const struct batch_context *batch, const struct command *command,
                      struct reader *args, struct token *token, struct result *result);

void apply_remove_project(const struct batch_context *batch, struct project *project);
/* All of removing a project, but for projects_remove(). */
void apply_empty_project(const struct batch_context *batch, struct project *project);

/* Writes the key when the quota allows it and the project can be created; otherwise fills the
 * result. */
enum error_code apply_store(const struct batch_context *batch, const struct command *command,
                            const struct target *target, struct slice value, uint64_t expires_at_ms,
                            struct result *result, struct error *error);
/* Rows of the project stay where they are, under an epoch that nobody asks for any more. */
void apply_drop_rows(const struct batch_context *batch, struct project *project);
void apply_set_quota(const struct batch_context *batch, struct project *project, uint64_t quota);
enum error_code apply_remove(const struct batch_context *batch, const struct target *target,
                             struct error *error);

/* apply.c: runs a decoded command, a read too: within a transaction they see what stands before
 * them in the same entry. */
enum error_code apply_command(const struct batch_context *batch, const struct command *command,
                              struct result *result, struct error *error);
/* transaction.c: decodes a nested command, an argument of `outer`, and runs it. */
enum error_code apply_nested(const struct batch_context *batch, const struct command *outer,
                             struct slice bytes, struct result *result, struct error *error);

/* Reads the watches at the front of `n_args` arguments. *hold: every key has the version that it
 * was watched with; *n_nested: how many commands follow. */
enum error_code apply_check_watches(struct machine *machine, const struct command *command,
                                    struct reader *args, uint32_t n_args, bool *hold,
                                    uint32_t *n_nested, struct error *error);

/* Those of all writes. */
#define WRITE(name, number, traits, flags, args, function)                                         \
    enum error_code function(const struct batch_context *batch, const struct command *command,     \
                             struct result *result, struct error *error);
#include "protocol/commands.h"
