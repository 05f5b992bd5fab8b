#include "node/cluster/recovery/verifier.h"

#include <stdio.h>

#include "base/mem.h"
#include "node/cluster/recovery/split_verdict.h"
#include "node/machine/persist/recovery.h"
#include "node/process/logging.h"
#include "node/process/release.h"
#include "os/clock.h"
#include "os/files.h"

enum { RETRY_MS = 2000 };

/* The verifications of one kind of copy, which run one at a time. */
struct queue {
    struct shard_set waiting; /* includes the one in progress */
    bool is_in_flight;
    uint64_t verified_ms[LIMIT_SHARDS]; /* 0 if never */
};

struct verifier {
    struct local_node *local;
    struct shards *shards;
    struct splitter *splitter;
    const struct fences *fences;
    struct queue replicas;
    struct shard_scrub scrub;
    struct queue staged;
    uint64_t staged_index[LIMIT_SHARDS];  /* distinguishes a copy that was staged again */
    uint64_t ignored_index[LIMIT_SHARDS]; /* of a staged copy that inventories leave out, or 0 */
    unsigned staged_shard; /* The thread pool owns this field and the next three while in flight. */
    struct machine_state staged_state;
    struct slot_map staged_slots;
    struct error staged_error;
    struct error failure; /* other than corruption; reported until `retry_ms` */
    uint64_t retry_ms;
};

struct verifier *verifier_new(struct local_node *local, struct shards *shards,
                              struct splitter *splitter, const struct fences *fences) {
    struct verifier *verifier = mem_zalloc(1, sizeof *verifier);
    verifier->local = local;
    verifier->shards = shards;
    verifier->splitter = splitter;
    verifier->fences = fences;
    return verifier;
}

static void finish(struct verifier *verifier, struct queue *queue, unsigned shard,
                   enum error_code code, const char *reason) {
    shard_set_remove(&queue->waiting, shard);
    queue->verified_ms[shard] = code == ERROR_NONE ? clock_monotonic_ms() : 0;
    if (code != ERROR_NONE && code != ERROR_CORRUPT) {
        (void)error_set(&verifier->failure, code, "cannot verify shard %u: %s", shard, reason);
        verifier->retry_ms = clock_monotonic_ms() + RETRY_MS;
    }
}

/* --- replicas --------------------------------------------------------------------------------- */

/* Unlike the background scrub, this one is not throttled, because an outage is waiting for it. */
static void on_scrubbed(struct shard_scrub *scrub, const struct job *job) {
    struct verifier *verifier = LIST_ENTRY(scrub, struct verifier, scrub);
    bool has_ended = job->code != ERROR_NONE || scrub->cursor.phase == SCRUB_DONE;
    if (has_ended) {
        finish(verifier, &verifier->replicas, job->shard, job->code, job->error.message);
    }
    verifier->replicas.is_in_flight = !has_ended && shard_scrub(scrub);
    if (!verifier->local->is_stopping) {
        verifier_update(verifier);
    }
}

static void verify_replica(struct verifier *verifier, unsigned shard) {
    struct shard *replica = shards_get(verifier->shards, shard);
    bool is_consistent = shard_has_bad_entry(replica) ? !shard_is_reopening(replica)
                                                      : !shard_is_quarantined(replica);
    if (!is_consistent || replica->state.applied_index == 0) {
        shard_set_remove(&verifier->replicas.waiting, shard);
        return;
    }
    verifier->scrub =
        (struct shard_scrub){.shard = replica, .cursor.is_urgent = true, .done = on_scrubbed};
    verifier->replicas.is_in_flight = shard_scrub(&verifier->scrub);
}

/* --- staged copies ---------------------------------------------------------------------------- */

static void verify_on_pool(void *data) {
    struct verifier *verifier = data;
    const struct config *config = verifier->local->config;
    struct error *error = &verifier->staged_error;
    char *path = machine_staged_path(config->data_dir, verifier->staged_shard);
    char *aside = files_path_with_suffix(path, STAGED_CORRUPT_SUFFIX);
    const struct machine_options options = {.path = path,
                                            .cluster = config->cluster,
                                            .shard = verifier->staged_shard,
                                            .level_max = release_level()};
    error->code = machine_verify(&options, &verifier->staged_state, error);
    if (error->code == ERROR_NONE) {
        error->code = machine_read_slots(&options, &verifier->staged_slots, error);
    }
    if (error->code == ERROR_CORRUPT) {
        (void)files_rename(path, aside, error); /* A failure replaces the error. */
    }
    mem_free(aside);
    mem_free(path);
}

static void review_splits(struct verifier *verifier, struct slot_map listed) {
    const struct split_witness witness = {.shard = verifier->staged_shard,
                                          .listed = listed,
                                          .may_be_abandoned =
                                              fences_list(verifier->fences)->cluster_id != 0};
    if (split_verdict_learn(verifier->shards, verifier->splitter, witness) == SPLIT_CONTRADICTS) {
        verifier->ignored_index[verifier->staged_shard] = verifier->staged_state.applied_index;
        say_warn("ignoring a staged copy with an abandoned split", "shard=%u detail=%s",
                 verifier->staged_shard,
                 "the cluster has continued without a split in this copy; use a newer backup");
    }
}

static void on_verified(void *data) {
    struct verifier *verifier = data;
    const struct error *error = &verifier->staged_error;
    if (error->code == ERROR_CORRUPT) {
        say_warn("ignoring an unreadable staged copy", "shard=%u reason=%s detail=%s",
                 verifier->staged_shard, error->message,
                 "the recovery cannot use this copy; run invoke-kv cluster recover --from again");
    }
    if (error->code == ERROR_NONE && !verifier->local->is_stopping) {
        review_splits(verifier, verifier->staged_slots);
    }
    slot_map_free(&verifier->staged_slots);
    verifier->staged.is_in_flight = false;
    finish(verifier, &verifier->staged, verifier->staged_shard, error->code, error->message);
}

/* --- requests --------------------------------------------------------------------------------- */

void verifier_update(struct verifier *verifier) {
    for (unsigned i = shard_set_next(&verifier->replicas.waiting, 0);
         i < LIMIT_SHARDS && !verifier->replicas.is_in_flight;
         i = shard_set_next(&verifier->replicas.waiting, i + 1)) {
        verify_replica(verifier, i);
    }
    if (!verifier->staged.is_in_flight && !shard_set_is_empty(&verifier->staged.waiting)) {
        verifier->staged.is_in_flight = true;
        verifier->staged_shard = shard_set_next(&verifier->staged.waiting, 0);
        local_offload(verifier->local, verify_on_pool, on_verified, verifier);
    }
}

/* Returns whether the copy was verified recently enough. */
static bool check_or_queue(struct queue *queue, const struct survey *survey, unsigned shard) {
    uint64_t verified_ms = queue->verified_ms[shard];
    if (verified_ms > 0 && clock_monotonic_ms() - verified_ms < survey->max_age_ms) {
        return true;
    }
    if (shard_set_has(&survey->to_verify, shard)) {
        shard_set_add(&queue->waiting, shard);
    }
    return false;
}

void verifier_answer(struct verifier *verifier, const struct survey *survey,
                     struct inventory *inventory) {
    if (survey->kind >= SURVEY_RECOVER) {
        verifier->staged.waiting = (struct shard_set){0}; /* They are about to be deleted. */
        return;
    }
    for (unsigned i = 0; i < inventory->n_shards; i++) {
        struct shard_inventory *shard = &inventory->shards[i];
        if (verifier->staged_index[i] != shard->staged.applied) {
            verifier->staged_index[i] = shard->staged.applied;
            verifier->staged.verified_ms[i] = 0;
        }
        if (shard->staged.applied > 0 && shard->staged.applied == verifier->ignored_index[i]) {
            shard->staged = (struct shard_copy){0};
            shard->checks &= (uint8_t)~CHECK_LOG_CONTINUES_STAGED;
        }
        /* A replica that has applied nothing consists of its log, which the startup verified. */
        if (shard->replica.applied == 0 || check_or_queue(&verifier->replicas, survey, i)) {
            shard->checks |= CHECK_REPLICA_VERIFIED;
        }
        if (shard->staged.applied > 0 && check_or_queue(&verifier->staged, survey, i)) {
            shard->checks |= CHECK_STAGED_VERIFIED;
        }
    }
    inventory->cannot_verify = clock_monotonic_ms() < verifier->retry_ms;
    if (inventory->cannot_verify) {
        snprintf(inventory->failure, sizeof inventory->failure, "%s", verifier->failure.message);
    }
}
