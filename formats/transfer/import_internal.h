/* What a merge (import.c) and its dry run (import_check.c) share. */
#pragma once

#include "formats/transfer/import.h"

static inline void importer_count_row(struct importer *importer, const struct import_row *row) {
    importer->unfinished_bytes =
        (row->chunk.number > 0 ? importer->unfinished_bytes : 0) + row->charged_bytes;
    if (chunk_completes_key(&row->chunk)) {
        importer->n_keys++;
        importer->bytes += importer->unfinished_bytes;
    }
}

static inline unsigned importer_database_bit(const struct importer *importer,
                                             const struct import_row *row) {
    return 1U << (importer->has_one_database ? importer->database : row->database);
}

/* Staged keys are not evicted. */
static inline bool importer_goes_to_cache(const struct importer *importer,
                                          const struct import_row *row) {
    return !importer->is_staged &&
           (row->target->space.evicting_databases & importer_database_bit(importer, row)) != 0;
}

/* Counts or refuses each row of one transaction, without writing anything. */
int importer_check_batch(struct importer *importer, struct import_row *rows, size_t count);
