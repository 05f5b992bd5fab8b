/* Reads and writes the rows of one receipt (codec/receipt.h), and keeps the totals in step
 * with them. A storage error is recorded in the context, and makes all further calls do nothing. */
#pragma once

#include "node/machine/codec/receipt.h"
#include "node/machine/keyspace/context.h"

struct receipt_rows {
    struct receipt receipt; /* all zero if there is none */
    struct key head;

    struct operation_context *context;
    const struct project *database;
    struct slice id;
    uint32_t stored_charge;
    uint32_t stored_allowance_charge;
    struct buffer value;
    uint8_t name[RECEIPT_ROW_PART];
};

/* The operation's database must exist. An expired receipt is found too. */
void receipt_rows_open(struct receipt_rows *rows, const struct operation *op, struct slice id);
void receipt_rows_close(struct receipt_rows *rows);
/* Returns the charges of the gateway's other receipts in this database. */
uint64_t receipt_rows_other_charges(const struct receipt_rows *rows);
/* Removes the last part, and appends its elements to `elements` unless that is NULL. One of the
 * functions below must follow. */
void receipt_rows_take_part(struct receipt_rows *rows, struct buffer *elements);

/* After one of these, the rows can only be closed. */

/* Stores a new receipt, which has all of its elements in `elements`. */
void receipt_rows_replace(struct receipt_rows *rows, struct receipt receipt,
                          uint64_t expires_at_ms);
/* Stores the changes to rows->receipt. */
void receipt_rows_update(struct receipt_rows *rows, uint64_t expires_at_ms);
void receipt_rows_remove(struct receipt_rows *rows);

/* Whether the receipt can be replaced without file access. */
bool receipt_rows_are_cached(const struct keyspace *keyspace, const struct project *database,
                             struct slice id);

/* Returns the charges of the receipts in all databases of the project, from all gateways. */
uint64_t receipt_rows_project_charges(struct operation_context *context,
                                      const struct project *owner);
/* Whether that needs no file access. */
bool receipt_rows_charges_are_cached(const struct keyspace *keyspace, const struct project *owner);
