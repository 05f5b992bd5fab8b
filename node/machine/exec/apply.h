/* The context and helpers that write commands share. Only for apply*.c.
 *
 * A rejected command produces an error result and changes nothing. The functions themselves return
 * an error only if a file cannot be read or written. */
#pragma once

#include "node/machine/machine_internal.h"

struct batch_context {
    struct machine *machine;
    uint64_t index;  /* the entry's log index, and the version of the rows that it writes */
    uint64_t now_ms; /* the current time for computing and checking expiry */
    uint64_t default_quota;
    bool *script_lost;       /* a SCRIPT of this entry had no effect */
    struct project *project; /* NULL if the project did not exist when the command began */
};

/* The state of a key before the command changes it. */
struct target {
    struct project *project; /* NULL when it does not exist yet */
    struct slice key;
    struct row row;
};

typedef enum error_code (*apply_handler)(const struct batch_context *batch,
                                         const struct command *command, struct result *result,
                                         struct error *error);

/* Returns the command's project, or NULL if it does not exist. */
struct project *apply_existing_project(const struct batch_context *batch,
                                       const struct command *command);

/* Reads the next argument as a number. */
uint64_t apply_next_number(struct reader *args);

enum error_code apply_find(const struct batch_context *batch, const struct command *command,
                           struct slice key, struct target *target, struct error *error);
/* Like apply_find(), and also copies the value into the empty buffer `value`. */
enum error_code apply_get(const struct batch_context *batch, const struct command *command,
                          struct slice key, struct target *target, struct buffer *value,
                          struct error *error);

/* Computes the absolute expiry time that the command requests, or 0 for none. KEEPTTL selects
 * `kept_ms`. Returns false if the time is out of range. */
bool apply_expiry(const struct batch_context *batch, const struct command *command,
                  uint64_t kept_ms, uint64_t *expires_at_ms);
bool apply_is_past(const struct batch_context *batch, const struct command *command,
                   uint64_t expires_at_ms);

/* Sets an error result if replacing `removed` bytes with `added` bytes would exceed the project's
 * quota. Purges expired keys as needed to stay within the quota. */
enum error_code apply_check_quota(const struct batch_context *batch, const struct command *command,
                                  uint64_t added, uint64_t removed, struct result *result,
                                  struct error *error);
/* Whether a value of this size is within the command's limit; otherwise fills the result. */
bool apply_fits_limit(uint64_t size, uint64_t limit, struct result *result);
/* Returns the command's project, and creates it if necessary. Returns NULL and sets an error result
 * if no more projects can be created. */
struct project *apply_project(const struct batch_context *batch, const struct command *command,
                              struct result *result);

/* Reads a token from the arguments. Returns false and fills the result if it is invalid. */
bool apply_read_token(const struct batch_context *batch, const struct command *command,
                      struct reader *args, struct token *token, struct result *result);

void apply_remove_project(const struct batch_context *batch, struct project *project);
/* Performs every step of removing a project except projects_remove(). */
void apply_empty_project(const struct batch_context *batch, struct project *project);

/* Writes the key when the quota allows it and the project can be created; otherwise fills the
 * result. */
enum error_code apply_store(const struct batch_context *batch, const struct command *command,
                            const struct target *target, struct slice value, uint64_t expires_at_ms,
                            struct result *result, struct error *error);
/* Advances the project's epoch, which makes its rows unreachable without touching them. */
void apply_drop_rows(const struct batch_context *batch, struct project *project);
void apply_set_quota(const struct batch_context *batch, struct project *project, uint64_t quota);
enum error_code apply_remove(const struct batch_context *batch, const struct target *target,
                             struct error *error);

/* apply.c: runs a decoded command. It also runs the reads of a transaction, which see the earlier
 * writes of the same entry. */
enum error_code apply_command(const struct batch_context *batch, const struct command *command,
                              struct result *result, struct error *error);
/* transaction.c: decodes a nested command, an argument of `outer`, and runs it. */
enum error_code apply_nested(const struct batch_context *batch, const struct command *outer,
                             struct slice bytes, struct result *result, struct error *error);

/* Reads the watches at the start of `n_args` arguments. Sets *hold if every key still has its
 * watched version, and *n_nested to the number of commands that follow. */
enum error_code apply_check_watches(struct machine *machine, const struct command *command,
                                    struct reader *args, uint32_t n_args, bool *hold,
                                    uint32_t *n_nested, struct error *error);

/* Declares the handler of each write command. */
#define WRITE(name, number, traits, flags, args, function, ...)                                    \
    enum error_code function(const struct batch_context *batch, const struct command *command,     \
                             struct result *result, struct error *error);
#include "protocol/commands/all.def"
