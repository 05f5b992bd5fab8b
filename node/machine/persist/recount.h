/* Recounts a shard's keys, bytes and digests from its rows, in bounded steps, and compares them
 * with the stored totals. This finds data that is missing from files whose checksums are valid.
 * machine_recount() runs the same code in one step. */
#pragma once

#include "node/machine/persist/instance.h"

/* Begins a recount of a machine that is open only for reading. The recount takes ownership of the
 * machine, even on error, when *recount is NULL. */
enum error_code recount_begin(struct recount **recount, struct machine *machine,
                              struct error *error);
/* Reads about *bytes of rows, and sets *bytes to the amount read. After the last step or an error,
 * the function frees the recount and sets *recount to NULL. */
enum error_code recount_step(struct recount **recount, uint64_t *bytes, struct error *error);
/* Frees an unfinished recount and sets *recount to NULL, which it may be already. */
void recount_cancel(struct recount **recount);
