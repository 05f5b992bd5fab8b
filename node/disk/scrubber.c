#include "node/disk/scrubber.h"

#include <string.h>

#include "os/clock.h"
#include "os/throttle.h"
#include "os/whole_file.h"

enum {
    CORRUPTION_TIMES_MAX = 16,
    RECENT_MS = 24 * 3600 * 1000,
    RETRY_MS = 1000,
    SAVE_MS = 10000,
    LOG_MS = 60000
};

/* The file `scrub` (os/whole_file.h) holds these fields in order: the times as u64, `next` as u16,
 * and then a u16 for each shard that is due. Times are Unix time. */
static const char file_name[] = "scrub";
static const char magic[] = "IKVSCRUB";

struct progress {
    uint64_t began_ms;                                  /* of the latest pass */
    uint64_t ended_ms;                                  /* of the latest complete pass */
    uint64_t corruption_times_ms[CORRUPTION_TIMES_MAX]; /* when replicas were quarantined, newest
                                                           first */
    unsigned next; /* where the search for a due shard starts */
    /* A quarantined shard stays due, so a restart finds its corruption again. */
    struct shard_set due;
};

struct scrubber {
    struct local_node *local;
    struct shards *shards;
    struct progress progress;
    struct shard_scrub scrub; /* `shard` is NULL between two shards */
    bool is_in_flight;
    uint64_t resume_ms;
    uint64_t read_bytes;
    uint64_t logged_ms;
    unsigned n_shards;
    uint64_t corruptions[LIMIT_SHARDS]; /* those that `progress` includes */
    bool is_dirty;
    bool is_saving; /* meanwhile, the thread pool owns the next two fields */
    struct buffer saved;
    enum error_code save_code;
    uint64_t saved_ms;
};

/* --- the file --------------------------------------------------------------------------------- */

static bool decode(struct reader *reader, struct progress *progress) {
    progress->began_ms = reader_u64(reader);
    progress->ended_ms = reader_u64(reader);
    for (unsigned i = 0; i < CORRUPTION_TIMES_MAX; i++) {
        progress->corruption_times_ms[i] = reader_u64(reader);
    }
    progress->next = reader_u16(reader) % LIMIT_SHARDS;
    while (!reader->failed && reader->rest.size > 0) {
        shard_set_add(&progress->due, reader_u16(reader) % LIMIT_SHARDS);
    }
    return !reader->failed;
}

static void encode(const struct progress *progress, struct buffer *out) {
    whole_file_begin(out, magic);
    buffer_put_u64(out, progress->began_ms);
    buffer_put_u64(out, progress->ended_ms);
    for (unsigned i = 0; i < CORRUPTION_TIMES_MAX; i++) {
        buffer_put_u64(out, progress->corruption_times_ms[i]);
    }
    buffer_put_u16(out, (uint16_t)progress->next);
    SHARD_SET_EACH (i, &progress->due) {
        buffer_put_u16(out, (uint16_t)i);
    }
}

static void save_on_pool(void *data) {
    struct scrubber *scrubber = data;
    struct error error;
    scrubber->save_code =
        whole_file_replace(scrubber->local->config->data_dir, file_name, &scrubber->saved, &error);
}

static void on_saved(void *data) {
    struct scrubber *scrubber = data;
    buffer_free(&scrubber->saved);
    scrubber->is_saving = false;
    scrubber->is_dirty = scrubber->is_dirty || scrubber->save_code != ERROR_NONE;
}

static void save(struct scrubber *scrubber) {
    if (!scrubber->is_dirty || scrubber->is_saving ||
        !local_log_is_due(&scrubber->saved_ms, SAVE_MS)) {
        return;
    }
    struct progress progress = scrubber->progress;
    for (unsigned i = 0; i < scrubber->n_shards; i++) {
        progress.next = shard_is_quarantined(shards_get(scrubber->shards, i)) ? i : progress.next;
    }
    encode(&progress, &scrubber->saved);
    scrubber->is_dirty = false;
    scrubber->is_saving = true;
    local_offload(scrubber->local, save_on_pool, on_saved, scrubber);
}

struct scrubber *scrubber_new(struct local_node *local, struct shards *shards) {
    struct scrubber *scrubber = mem_zalloc(1, sizeof *scrubber);
    struct buffer bytes = {0};
    struct reader body;
    struct error error;
    bool is_found = false;
    scrubber->local = local;
    scrubber->shards = shards;
    scrubber->n_shards = shards_count(shards);
    enum error_code code = whole_file_load(local->config->data_dir, file_name, magic, &bytes, &body,
                                           &is_found, &error);
    if (code != ERROR_NONE || !is_found || !decode(&body, &scrubber->progress)) {
        /* An unreadable file is itself a reason to start a pass now. */
        uint64_t wall_ms = clock_wall_ms();
        scrubber->progress = (struct progress){
            .began_ms = code == ERROR_NONE && !is_found ? wall_ms : 0, .ended_ms = wall_ms};
        scrubber->is_dirty = true;
    }
    buffer_free(&bytes);
    return scrubber;
}

/* --- passes ----------------------------------------------------------------------------------- */

static void begin_pass(struct scrubber *scrubber) {
    scrubber->progress.began_ms = clock_wall_ms();
    scrubber->progress.due = shard_set_all(scrubber->n_shards);
    scrubber->is_dirty = true;
}

/* Corruption starts a pass, because the disk may have lost more, and because the other shard of a
 * split may share the corrupt file. For the same reason, a new child joins a pass in progress. */
static void note_changes(struct scrubber *scrubber) {
    struct progress *progress = &scrubber->progress;
    for (; scrubber->n_shards < shards_count(scrubber->shards); scrubber->n_shards++) {
        if (!shard_set_is_empty(&progress->due)) {
            shard_set_add(&progress->due, scrubber->n_shards);
        }
    }
    SHARD_SET_EACH (i, shards_active(scrubber->shards)) {
        if (scrubber->corruptions[i] < shards_get(scrubber->shards, i)->stats.corruptions) {
            scrubber->corruptions[i]++;
            memmove(progress->corruption_times_ms + 1, progress->corruption_times_ms,
                    (CORRUPTION_TIMES_MAX - 1) * sizeof(uint64_t));
            progress->corruption_times_ms[0] = clock_wall_ms();
            scrubber->saved_ms = 0;
            begin_pass(scrubber);
        }
    }
}

static void finish_shard(struct scrubber *scrubber, unsigned shard) {
    struct progress *progress = &scrubber->progress;
    shard_set_remove(&progress->due, shard);
    progress->next = (shard + 1) % scrubber->n_shards;
    scrubber->is_dirty = true;
    if (shard_set_next(&progress->due, 0) >= scrubber->n_shards) {
        progress->due = (struct shard_set){0};
        progress->ended_ms = clock_wall_ms();
    }
}

/* A recount keeps obsolete files on the disk, so it is finished even if its result is not needed.
 */
static bool is_recounting(const struct shard_scrub *scrub) {
    return scrub->shard != NULL && scrub->cursor.phase == SCRUB_RECOUNT;
}

static void on_step(struct shard_scrub *scrub, const struct job *job) {
    struct scrubber *scrubber = LIST_ENTRY(scrub, struct scrubber, scrub);
    uint64_t bytes = scrub->cursor.step_bytes;
    scrubber->is_in_flight = false;
    scrubber->read_bytes += bytes;
    scrubber->resume_ms += throttle_cost_us(bytes, scrubber->local->config->scrub_rate) / 1000;
    if (shard_is_quarantined(scrub->shard)) {
        scrub->shard = job->code == ERROR_NONE && is_recounting(scrub) ? scrub->shard : NULL;
    } else if (job->code != ERROR_NONE) {
        if (local_log_is_due(&scrubber->logged_ms, LOG_MS)) {
            say_warn("cannot scrub a shard; retrying", "shard=%u reason=%s", job->shard,
                     job->error.message);
        }
        scrubber->progress.next = job->shard + 1;
        scrubber->resume_ms += RETRY_MS;
        scrub->shard = NULL;
    } else if (scrub->cursor.phase == SCRUB_DONE) {
        finish_shard(scrubber, job->shard);
        scrub->shard = NULL;
    }
}

static struct shard *next_due(struct scrubber *scrubber) {
    const struct progress *progress = &scrubber->progress;
    unsigned first = progress->next;
    for (unsigned k = 0; k < scrubber->n_shards && !shard_set_is_empty(&progress->due); k++) {
        unsigned i = (first + k) % scrubber->n_shards;
        struct shard *shard = shards_get(scrubber->shards, i);
        if (!shard_set_has(&progress->due, i) || shard_is_quarantined(shard)) {
            continue;
        }
        if (shard->state.applied_index > 0 || shard->is_replacing) {
            return shard;
        }
        finish_shard(scrubber, i);
    }
    return NULL;
}

static void step(struct scrubber *scrubber, uint64_t now_ms) {
    struct shard_scrub *scrub = &scrubber->scrub;
    if (scrub->shard == NULL) {
        *scrub = (struct shard_scrub){.shard = next_due(scrubber), .done = on_step};
    }
    if (scrub->shard != NULL) {
        scrubber->resume_ms = now_ms;
        scrubber->is_in_flight = shard_scrub(scrub);
        bool must_resume = is_recounting(scrub) && scrub->shard->is_replacing;
        scrub->shard = scrubber->is_in_flight || must_resume ? scrub->shard : NULL;
    } else if (clock_wall_ms() - scrubber->progress.began_ms >=
               scrubber->local->config->scrub_interval) {
        begin_pass(scrubber); /* also if the clock was set back */
    }
}

void scrubber_update(struct scrubber *scrubber, uint64_t now_ms) {
    note_changes(scrubber);
    if (scrubber->local->config->scrub_interval > 0 && !scrubber->is_in_flight &&
        now_ms >= scrubber->resume_ms) {
        step(scrubber, now_ms);
    }
    save(scrubber);
}

void scrubber_fill_status(const struct scrubber *scrubber, struct status *status) {
    const struct progress *progress = &scrubber->progress;
    uint64_t wall_ms = clock_wall_ms();
    status->scrub_bytes = scrubber->read_bytes;
    status->scrub_age_ms = wall_ms > progress->ended_ms ? wall_ms - progress->ended_ms : 0;
    status->recent_corruptions = 0;
    for (unsigned i = 0; i < CORRUPTION_TIMES_MAX; i++) {
        status->recent_corruptions += wall_ms - progress->corruption_times_ms[i] < RECENT_MS;
    }
}
