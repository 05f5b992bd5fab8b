/* The dry run of POST /import: collects the rows that the import would refuse, in line order.
 * Runs on the thread that serves the request. A function that returns false has written the reply,
 * and the dry run must stop. */
#pragma once

#include "formats/entries.h"
#include "formats/transfer/quota_forecast.h"
#include "node/http/api/api.h"

struct import_check {
    struct exchange *exchange;
    uint64_t quota_bytes;
    uint64_t used_bytes;
    struct quota_forecast forecast;
    struct buffer pending; /* rows whose stored size is being read: line, size, key size, key */
    unsigned n_pending;
    struct buffer refused; /* a JSON array without its closing bracket */
    unsigned n_refused;
    struct buffer summary; /* the error reply: a code, a space and the first few refusals */
};

/* A quota of UINT64_MAX is not checked. */
void import_check_init(struct import_check *check, struct exchange *exchange, uint64_t quota_bytes,
                       uint64_t used_bytes);
void import_check_free(struct import_check *check);

/* Checks a parsed row against max_value and the quota. */
bool import_check_row(struct import_check *check, const struct entry *entry);
/* Records a refused row. `code` is an error code of the API. */
bool import_check_refuse(struct import_check *check, uint64_t line, const char *code,
                         const char *message);
/* Returns true if no row was refused. `is_complete` says whether the whole file was read. */
bool import_check_finish(struct import_check *check, bool is_complete);
