/* The checksum of a shard's database, from feature level 4 on.
 *
 * SQLite does not checksum its pages. The table `checksum` therefore holds one number: the sum,
 * modulo 2^64, of a hash of each row, of each schema entry and of the format number. A row's hash
 * covers the name of its table and the type and value of each column. The tables `kv` and `large`
 * of the legacy format are left out, because their rows have hashes of their own.
 *
 * A transaction adds the difference that it makes to the stored sum. Its cost thus follows the size
 * of the change, and corruption that is already in the file never gets a valid checksum.
 *
 * The checksum is verified before the format number is trusted, so a later format that computes it
 * differently must use another table. Only the thread that owns the connection calls these
 * functions. */
#pragma once

#include <stdbool.h>

#include "node/lsm/file/database.h"

/* The first feature level at which a database has a checksum. */
enum { CHECKSUM_LEVEL = 4 };

/* Must stay in place until the transaction has ended or the connection is closed. */
struct checksum_transaction {
    bool has_checksum;
    uint64_t difference;
    int rc; /* SQLite's error if a changed row could not be read */
};

/* Every change to a shard's database must be made between these calls, which also work on a
 * database without a checksum. A table must be emptied before it is dropped. After an error, the
 * caller rolls back or closes the connection. */
enum error_code checksum_begin(const struct database *database,
                               struct checksum_transaction *transaction, struct error *error);
enum error_code checksum_end_transaction(const struct database *database,
                                         struct checksum_transaction *transaction,
                                         struct error *error);
void checksum_roll_back(const struct database *database);

/* Adds the checksum to a database that has none, as the last change of the open transaction. */
enum error_code checksum_create(const struct database *database, struct error *error);
/* Returns ERROR_CORRUPT if the checksum is missing or does not match. */
enum error_code checksum_verify(const struct database *database, struct error *error);
