/* Commits or rolls back the writes since a savepoint, on the owner's thread. */
#include "node/lsm/lsm_internal.h"

void lsm_savepoint(struct lsm *lsm) {
    undo_log_open(&lsm->undo, &lsm->memtable);
    lsm->due.has_searched = false;
}

bool lsm_commit(struct lsm *lsm) {
    undo_log_commit(&lsm->undo, &lsm->memtable);
    if (lsm->tentative_clears.size == 0) {
        return false;
    }
    for (size_t at = 0; at < lsm->tentative_clears.size; at += sizeof(struct clear)) {
        struct clear clear;
        memcpy(&clear, lsm->tentative_clears.data + at, sizeof clear);
        lsm_clear(lsm, clear.project, clear.epoch, clear.bytes);
    }
    buffer_free(&lsm->tentative_clears);
    return true;
}

struct rollback {
    struct lsm *lsm;
    uint64_t rewound_project;
};

/* Iterators and searches for expired rows remember what they need not visit again. */
static void on_restore(void *data, struct internal_key place) {
    struct rollback *rollback = data;
    struct lsm *lsm = rollback->lsm;
    lsm_split_gap(lsm, place);
    if (lsm->due.has_searched && place.project != rollback->rewound_project) {
        rollback->rewound_project = place.project;
        for (unsigned i = 0; i < lsm->current->n_parts; i++) {
            expiry_positions_rewind(&lsm->current->parts[i].file->due, place.project);
        }
    }
    work_meter_add(lsm->meter, 1);
}

void lsm_roll_back(struct lsm *lsm) {
    undo_log_roll_back(&lsm->undo, &lsm->memtable, on_restore, &(struct rollback){.lsm = lsm});
    buffer_free(&lsm->tentative_clears);
}
