/* The interface through which commands read and change keys, and the only one that types/ uses. It
 * enforces the quota and the budget (budget.h), and maintains the digest, versions, expiry and
 * change events.
 *
 * A handler behaves the same whether its command arrives directly, in MULTI, as a part of ATOMIC or
 * from a script. It need not check for storage errors: after one, every key reads as missing,
 * writes do nothing, and the result is discarded. A lookup can fail in the same way once the budget
 * is spent. */
#pragma once

#include "node/machine/codec/command.h"
#include "node/machine/keyspace/charge_table.h"
#include "node/machine/keyspace/key.h"

/* One execution of a command. */
struct operation {
    const struct command *command;
    struct result *result;     /* initially OK */
    struct reader args;        /* the arguments that have not been read yet */
    bool has_failed_condition; /* A write sets this to make an enclosing ATOMIC end like a failed
                                  check. */

    /* Types do not use the remaining fields. */
    struct operation_context *context;
    struct project *project;   /* NULL while the project does not exist */
    struct write_batch *batch; /* NULL if writes take effect immediately */
    uint32_t part;             /* the one-based position within ATOMIC, or 0 */
    uint16_t audience; /* MACHINE_EVENT_FOR_WATCHES after keyspace_take_notifications(), else 0 */
    uint8_t failure;   /* a refusal that replaces the result when the handler returns, or 0 */
};

/* Declares the handler of each operation. */
#define WRITE(name, number, traits, flags, args, function, ...) void function(struct operation *op);
#define READ(name, number, traits, flags, args, function, ...) void function(struct operation *op);
#include "protocol/commands/all.def"

static inline struct slice next_arg(struct operation *op) {
    return reader_bytes(&op->args);
}

static inline uint64_t next_number(struct operation *op) {
    struct slice number = next_arg(op);
    ASSERT(number.size == sizeof(uint64_t));
    return bytes_get_u64(number.data);
}

static inline bool has_flag(const struct operation *op, unsigned flag) {
    return (op->command->flags & flag) != 0;
}

/* Replaces the result with an error of protocol/refusals.def, and returns false. ONCE may store the
 * error, so a command on keys must not use result_set_error(). */
#define OP_REFUSE(op, ...) keyspace_refuse(op, (struct refusal){.id = __VA_ARGS__})
bool keyspace_refuse(struct operation *op, struct refusal refusal);
/* Reserves the memory for the result of a logged command that has not changed anything yet. Returns
 * false, and refuses the command, if it is large and has to be postponed. */
bool keyspace_reserve_result(struct operation *op);
/* Refuses the command if a value of this size exceeds `max_value`. */
bool keyspace_check_size(struct operation *op, uint64_t size, uint64_t max_value);
/* Returns the maximum size of the result's data, which is lower within a transaction. A write that
 * returns elements must check this before it changes anything, or they would be lost. */
uint64_t keyspace_max_reply_size(const struct operation *op);
/* Returns whether the project exists, and has this much of its quota left. */
bool keyspace_has_quota_left(const struct operation *op, uint64_t bytes);
/* The same, but with a reserve above the quota: see codec/reserve.h. */
bool keyspace_has_reserve(const struct operation *op, uint64_t bytes, uint64_t reserve);
/* Computes the expiry time that the command requests, or 0 for none. If it is out of range, refuses
 * the command under the given name. */
bool keyspace_requested_expiry(struct operation *op, const char *name, uint64_t *expires_at_ms);

/* ---- reading ---- */

/* Looks up a key without reading its value. An expired key is missing. */
struct key keyspace_find(struct operation *op, struct slice name);
/* Looks up a key of any type. `value` receives a string, and is emptied for a collection. */
struct key keyspace_get_any(struct operation *op, struct slice name, struct buffer *value);
/* Looks up a string, and replaces the contents of `value` with it unless that is NULL. A collection
 * reads as missing, and the command then writes nothing and fails with WRONGTYPE. */
struct key keyspace_get(struct operation *op, struct slice name, struct buffer *value);
/* Returns the string of a key from keyspace_get(), outside a batch, for a command that examines
 * only `examined_bytes` of it. The slice is valid until the next lookup, and empty after a failure.
 */
struct slice keyspace_view(struct operation *op, const struct key *key, uint64_t examined_bytes);
/* Makes room for a value that the budget does not count yet. This can wait for other shards. */
void keyspace_reserve_value(const struct operation *op, struct buffer *value, size_t size);
/* Charges for a computation on strings, outside a batch, and lets other requests run in between.
 * Returns false once the command has failed for any reason. */
bool keyspace_charge_string_work(struct operation *op, uint64_t units);
/* Returns the charges of the request's feature level. */
const struct charges *keyspace_charges(const struct operation *op);
/* A command calls this before and after it reads whole bitmaps, which have a lower charge. */
void keyspace_discount_bitmaps(const struct operation *op, bool is_reading);
/* Charges for work that is free below feature level 7. Returns false once the command has failed
 * for any reason, after which its writes do nothing. */
bool keyspace_charge_computation(struct operation *op, uint64_t units);
/* Returns the number of members of a stored collection. */
uint64_t keyspace_length(struct operation *op, const struct key *key);
/* Returns the TTL in milliseconds, -1 if the key never expires, or -2 if it is missing. */
int64_t keyspace_ttl_ms(const struct operation *op, const struct key *key);

/* ---- writing ----
 *
 * A write that is refused, for example by the quota, changes nothing and replaces the result with
 * an error. A handler therefore sets its result first. An expiry time of 0 means never, and one in
 * the past deletes the key. */

/* Stores a string, and keeps the key's expiry time. */
void keyspace_update(struct operation *op, const struct key *key, struct slice value);
/* Stores a string with a new expiry time. */
void keyspace_set(struct operation *op, const struct key *key, struct slice value,
                  uint64_t expires_at_ms);
/* Pads a string with zeros to `size` bytes, outside a batch, and returns them for the handler to
 * change before its next lookup. Returns NULL if the write is refused. */
uint8_t *keyspace_edit(struct operation *op, const struct key *key, uint64_t size);
/* The handler must pass each part of those bytes to this function before it changes it. */
void keyspace_save_bytes(const struct operation *op, uint8_t *bytes, size_t size);
/* These two ignore a missing key, and are never refused. */
void keyspace_expire(struct operation *op, const struct key *key, uint64_t expires_at_ms);
void keyspace_delete(struct operation *op, const struct key *key);
/* Refuses the command unless the budget suffices to delete the keys in its remaining arguments. */
bool keyspace_admit_deletions(struct operation *op);
/* Copies an existing key with its expiry time to a different key, outside a batch. `to` is from
 * `target`, which is either `op` or the result of keyspace_in_database(). */
void keyspace_copy(struct operation *op, const struct key *from, struct operation *target,
                   const struct key *to, bool deletes_source);
/* Returns an operation on another database, which is created if necessary. The database of `op`
 * must exist. */
struct operation keyspace_in_database(struct operation *op, unsigned database);

/* ---- keyspace notifications ----
 *
 * A write records one event for both watches and subscribers. These functions serve the commands
 * for which Redis has other notifications or another order. They do nothing below level 6. */

/* Makes the command's further writes and deletions send no notifications of their own. */
void keyspace_take_notifications(struct operation *op);
/* Sends a notification that watches do not get. The write must have succeeded. */
void keyspace_notify(struct operation *op, enum machine_event_kind kind, struct slice name);

/* ---- batches ----
 *
 * A batch combines the writes of one command, which take effect when it commits. Lookups see its
 * writes, and only their total must fit the quota. A commit writes each changed key once, in the
 * order of the first lookups. Keys must be looked up within the batch, and their names must outlive
 * it. Batches do not nest. */

enum batch_expiry {
    BATCH_EXPIRES_AT_ONCE,
    BATCH_EXPIRES_AT_COMMIT /* Until then, a key whose new expiry time has passed still exists. */
};

void keyspace_begin(struct operation *op, enum batch_expiry expiry);
/* Returns the number of different keys that the batch has looked up. */
size_t keyspace_batch_size(const struct operation *op);
/* Refuses the command unless the writes so far fit the quota. The batch stays open. */
bool keyspace_check_quota(struct operation *op);
/* Ends the batch. Aborts it and returns false if the result is an error or becomes one. */
bool keyspace_commit(struct operation *op);
void keyspace_abort(struct operation *op);
