#include "raft/log/log_recover.h"

#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/crc32c.h"
#include "base/mem.h"
#include "base/number.h"
#include "os/fs.h"
#include "raft/log/log_newest.h"

struct replay {
    struct log_index *index;
    const struct log_segment_header *header;
    struct slice segment;
    uint32_t seed;
    bool oldest;
    struct error *error;
};

static enum error_code replay_contradiction(const struct replay *replay, uint64_t offset,
                                            const char *what) {
    return error_set(replay->error, ERROR_CORRUPT, "at offset %" PRIu64 ": %s; " LOG_REBUILD_ADVICE,
                     offset, what);
}

static bool states_equal(const struct log_group_state *a, const struct log_group_state *b) {
    return a->term == b->term && a->voted_for == b->voted_for && a->first == b->first &&
           a->last == b->last && a->base_term == b->base_term;
}

static enum error_code replay_state(const struct replay *replay, uint64_t offset,
                                    struct slice payload) {
    struct log_group_state states[LIMIT_SHARDS];
    size_t n_groups = payload.size / LOG_STATE_SIZE;
    if (offset != LOG_BLOCK || n_groups > LIMIT_SHARDS ||
        n_groups < log_index_groups(replay->index) ||
        !log_state_decode(payload, states, (unsigned)n_groups)) {
        return replay_contradiction(replay, offset, "unexpected Raft state record");
    }
    log_index_add_groups(replay->index, (unsigned)n_groups);
    for (unsigned g = 0; g < n_groups; g++) {
        if (replay->oldest) {
            if (!log_index_restore(replay->index, g, &states[g])) {
                return replay_contradiction(replay, offset,
                                            "a shard has an invalid log index range");
            }
            continue;
        }
        struct log_group_state now = log_index_state(replay->index, g);
        if (!states_equal(&now, &states[g])) {
            return replay_contradiction(replay, offset,
                                        "a shard's Raft state contradicts the preceding records");
        }
    }
    return ERROR_NONE;
}

static enum error_code replay_group_record(const struct replay *replay, uint64_t offset,
                                           const struct log_record *record) {
    const struct log_location location = {.segment = (uint32_t)replay->header->number,
                                          .unit = (uint32_t)(offset / 8)};
    const struct slice payload = log_record_payload(replay->segment, offset, record);
    bool is_valid = true;
    switch (record->type) {
    case LOG_RECORD_ENTRY:
        is_valid = log_index_replay_append(replay->index, record->group, record->index,
                                           record->term, record->kind, payload, location);
        break;
    case LOG_RECORD_RELOCATED:
        is_valid = log_index_replay_relocation(replay->index, record->group, record->index,
                                               record->term, record->kind, payload, location);
        break;
    case LOG_RECORD_VOTE:
        log_index_set_vote(replay->index, record->group, record->term, record->index);
        break;
    case LOG_RECORD_RESET:
        is_valid = record->index <= LOG_INDEX_MAX;
        if (is_valid) {
            log_index_reset(replay->index, record->group, record->index, record->term);
        }
        break;
    case LOG_RECORD_TRUNCATE_PREFIX:
        is_valid =
            log_index_replay_truncation(replay->index, record->group, record->index, record->term);
        break;
    case LOG_RECORD_STATE:
    case LOG_RECORD_PAD:
    case LOG_RECORD_SEAL:
        ASSERT(false);
    }
    if (!is_valid) {
        return replay_contradiction(replay, offset, "a record's index is outside its shard's log");
    }
    if ((record->type == LOG_RECORD_ENTRY || record->type == LOG_RECORD_RELOCATED) &&
        record->kind == LOG_ENTRY_CHANGE) {
        log_index_pin_configuration(replay->index, record->group, record->index, payload);
    }
    return ERROR_NONE;
}

static enum error_code replay_record(const struct replay *replay, uint64_t offset,
                                     const struct log_record *record) {
    if ((offset == LOG_BLOCK) != (record->type == LOG_RECORD_STATE)) {
        return replay_contradiction(replay, offset,
                                    "the segment does not start with a Raft state record");
    }
    if (record->type == LOG_RECORD_STATE) {
        return replay_state(replay, offset, log_record_payload(replay->segment, offset, record));
    }
    if (record->type == LOG_RECORD_PAD || record->type == LOG_RECORD_SEAL) {
        return ERROR_NONE;
    }
    if (record->group >= LIMIT_SHARDS) {
        return replay_contradiction(replay, offset, "a record belongs to an unknown shard");
    }
    log_index_add_groups(replay->index, record->group + 1U);
    return replay_group_record(replay, offset, record);
}

/* Replays the whole, intact batch in [from, to). */
static enum error_code replay_batch(const struct replay *replay, uint64_t from, uint64_t to,
                                    bool *sealed) {
    struct log_record record;
    for (uint64_t offset = from; offset < to; offset += log_record_size(record.size)) {
        bool readable = log_record_decode(replay->segment, offset, replay->seed, &record);
        ASSERT(readable);
        enum error_code code = replay_record(replay, offset, &record);
        if (code != ERROR_NONE) {
            return code;
        }
        *sealed = record.type == LOG_RECORD_SEAL;
    }
    return ERROR_NONE;
}

enum error_code log_replay_segment(struct log_index *index, const struct log_segment_header *header,
                                   struct slice segment, bool oldest, struct log_replay_end *end,
                                   struct error *error) {
    const struct replay replay = {
        .index = index,
        .header = header,
        .segment = segment,
        .seed = log_record_seed(header->identity, header->number),
        .oldest = oldest,
        .error = error,
    };
    *end = (struct log_replay_end){
        .offset = LOG_BLOCK, .last = LOG_BLOCK, .sequence = header->base_sequence, .sealed = true};
    uint64_t batch_end;
    while (log_batch_find(segment, end->offset, replay.seed, end->sequence, &batch_end)) {
        enum error_code code = replay_batch(&replay, end->offset, batch_end, &end->sealed);
        if (code != ERROR_NONE) {
            return code;
        }
        end->last = end->offset;
        end->offset = batch_end;
        end->sequence++;
    }
    return ERROR_NONE;
}

/* The files found in the log directory. */
struct listing {
    uint64_t *numbers;
    unsigned n_numbers;
    unsigned capacity;
    char (*others)[LOG_SPARE_NAME_SIZE + 4]; /* spares and unfinished files */
    unsigned n_others;
};

static bool name_is_ours(const char *name) {
    return strlen(name) < LOG_SPARE_NAME_SIZE + 4 &&
           (strncmp(name, "spare-", 6) == 0 || strncmp(name, "next-", 5) == 0);
}

static void listing_add(void *data, const char *name) {
    struct listing *listing = data;
    uint64_t number;
    if (log_segment_name_parse(name, &number)) {
        ARRAY_GROW(listing->numbers, listing->n_numbers, listing->capacity, 64);
        listing->numbers[listing->n_numbers++] = number;
    } else if (name_is_ours(name)) {
        listing->others =
            mem_realloc(listing->others, (listing->n_others + 1) * sizeof *listing->others);
        snprintf(listing->others[listing->n_others++], sizeof *listing->others, "%s", name);
    }
}

static void listing_free(struct listing *listing) {
    mem_free(listing->numbers);
    mem_free(listing->others);
}

/* Keeps spares of the right size, and removes other spares and partially prepared files. */
static enum error_code recover_spares(const struct log_files *files, const struct listing *listing,
                                      struct log_recovery *recovery, struct error *error) {
    for (unsigned k = 0; k < listing->n_others; k++) {
        const char *name = listing->others[k];
        char path[PATH_MAX];
        if (!log_path(path, files->dir, name)) {
            return error_set(error, ERROR_INVALID, "path too long: %s/%s", files->dir, name);
        }
        uint32_t number;
        uint64_t size = 0;
        if (log_spare_name_parse(name, &number) && number < UINT32_MAX &&
            recovery->n_spares < LOG_SPARES_MAX) {
            int file = fs_status(fs_open(path));
            if (file >= 0 && fs_size(file, &size) == 0 && size == files->segment_size) {
                struct log_spare *spare = &recovery->spares[recovery->n_spares++];
                spare->file = file;
                snprintf(spare->name, sizeof spare->name, "%.*s", LOG_SPARE_NAME_SIZE - 1, name);
                if (number >= recovery->next_spare) {
                    recovery->next_spare = number + 1;
                }
                continue;
            }
            if (file >= 0) {
                close(file);
            }
        }
        int result = fs_status(fs_unlink(path));
        if (result != 0 && result != -ENOENT) {
            return error_set_errno(error, -result, "cannot remove %s", path);
        }
    }
    return ERROR_NONE;
}

static enum error_code check_header(const struct log_files *files, uint64_t number,
                                    const struct log_segment_header *header, uint64_t file_size,
                                    struct error *error) {
    if (header->identity != files->identity) {
        return error_set(error, ERROR_MISMATCH,
                         "belongs to another data directory (incarnation %016" PRIx64
                         ", expected %016" PRIx64 "): restore this node's own log directory",
                         header->identity, files->identity);
    }
    if (header->n_groups != files->n_groups) {
        return error_set(error, ERROR_MISMATCH,
                         "written for %u shards, but %u are configured: the number of shards is "
                         "fixed when a cluster is created; revert the `shards` setting",
                         header->n_groups, files->n_groups);
    }
    if (header->number != number) {
        return error_set(error, ERROR_CORRUPT,
                         "the header identifies segment %" PRIu64 ", so the file was renamed",
                         header->number);
    }
    if (header->size > file_size || header->size < 2 * LOG_BLOCK || header->size % LOG_BLOCK != 0) {
        return error_set(error, ERROR_CORRUPT,
                         "the file has %" PRIu64 " bytes, but its header says %" PRIu64
                         "; " LOG_REBUILD_ADVICE,
                         file_size, header->size);
    }
    return ERROR_NONE;
}

/* The working state of log_recover(). */
struct recover {
    const struct log_files *files;
    struct log_index *index;
    struct log_recovery *recovery;
    struct error *error;
    struct buffer bytes; /* contents of the current segment */
    struct log_replay_end end;
    uint64_t recorded; /* the segment number stored in the `newest` file */
};

static enum error_code read_segment(struct recover *recover, uint64_t number, const char *path,
                                    struct log_segment_header *header) {
    struct error *error = recover->error;
    int file = log_files_open(recover->files, path);
    if (file < 0) {
        return error_set_errno(error, -file, "cannot open");
    }
    struct log_segment_file *entry = &recover->recovery->segments[recover->recovery->n_segments++];
    *entry = (struct log_segment_file){.number = (uint32_t)number, .file = file};

    uint64_t file_size;
    int result = fs_status(fs_size(file, &file_size));
    if (result != 0) {
        return error_set_errno(error, -result, "cannot get the file size");
    }
    uint8_t block[LOG_BLOCK];
    ssize_t done = log_files_read(recover->files, file, block, sizeof block);
    if (done < 0) {
        return error_set_errno(error, (int)-done, "cannot read");
    }
    enum error_code code =
        log_segment_header_decode(slice_make(block, (size_t)done), header, error);
    if (code == ERROR_NONE) {
        code = check_header(recover->files, number, header, file_size, error);
    }
    if (code != ERROR_NONE) {
        return code;
    }
    entry->size = header->size;
    recover->bytes.size = 0;
    buffer_reserve(&recover->bytes, (size_t)header->size);
    done = log_files_read(recover->files, file, recover->bytes.data, (size_t)header->size);
    if (done < 0) {
        return error_set_errno(error, (int)-done, "cannot read");
    }
    if ((uint64_t)done != header->size) {
        return error_set(error, ERROR_CORRUPT, "the file is truncated; " LOG_REBUILD_ADVICE);
    }
    recover->bytes.size = (size_t)done;
    return ERROR_NONE;
}

/* A segment is created only after all earlier batches are synced, so it must continue their
 * sequence without a gap. */
static enum error_code check_continues(struct recover *recover,
                                       const struct log_segment_header *header) {
    const struct log_replay_end *before = &recover->end;
    if (header->base_sequence == before->sequence) {
        return ERROR_NONE;
    }
    char name[LOG_SEGMENT_NAME_SIZE];
    log_segment_name(header->number - 1, name);
    return error_set(recover->error, ERROR_CORRUPT,
                     "starts with batch %" PRIu64 ", but segment %s is corrupt at offset %" PRIu64
                     ", where batch %" PRIu64 " should be; " LOG_REBUILD_ADVICE,
                     header->base_sequence, name, before->offset, before->sequence);
}

static enum error_code recover_segment(struct recover *recover, uint64_t number, bool oldest) {
    char name[LOG_SEGMENT_NAME_SIZE];
    char path[PATH_MAX];
    log_segment_name(number, name);
    if (!log_path(path, recover->files->dir, name)) {
        return error_set(recover->error, ERROR_INVALID, "path too long: %s/%s", recover->files->dir,
                         name);
    }
    struct log_segment_header header = {0};
    enum error_code code = read_segment(recover, number, path, &header);
    if (code == ERROR_NONE && !oldest) {
        code = check_continues(recover, &header);
    }
    if (code == ERROR_NONE) {
        log_index_segment_add(recover->index, (uint32_t)number);
        code = log_replay_segment(recover->index, &header, buffer_slice(&recover->bytes), oldest,
                                  &recover->end, recover->error);
    }
    if (code != ERROR_NONE) {
        return error_wrap(recover->error, "log segment %s", path);
    }
    return ERROR_NONE;
}

/* Replaces a torn batch, in memory, with a batch of one record. This consumes the sequence number,
 * so that leftovers of the torn batch can never complete a later one. Zeroing them would not be
 * enough: if that sync failed, the next startup would read the zeros from the page cache and find
 * nothing to erase. */
static void replace_torn_batch(struct recover *recover, uint64_t segment) {
    const struct log_files *files = recover->files;
    struct log_replay_end *end = &recover->end;
    uint8_t payload[LIMIT_SHARDS * LOG_STATE_SIZE];
    struct log_record record = {.type = LOG_RECORD_PAD, .last = true, .sequence = end->sequence};
    if (end->offset == LOG_BLOCK) {
        struct log_group_state states[LIMIT_SHARDS];
        unsigned n_groups = log_index_groups(recover->index);
        for (unsigned g = 0; g < n_groups; g++) {
            states[g] = log_index_state(recover->index, g);
        }
        log_state_encode(states, n_groups, payload);
        record.type = LOG_RECORD_STATE;
        record.size = n_groups * LOG_STATE_SIZE;
    }
    record.payload_crc = crc32c(0, payload, record.size);
    ASSERT(end->offset + log_record_size(record.size) <= recover->bytes.size);
    uint8_t *at = recover->bytes.data + end->offset;
    log_record_encode(&record, log_record_seed(files->identity, segment), end->offset, at);
    memcpy(at + LOG_RECORD_HEADER, payload, record.size);
    end->last = end->offset;
    end->offset += log_record_size(record.size);
    end->sequence++;
    end->sealed = false;
}

/* Rewrites the last batch, which is the only one that may not have been synced. After a failed
 * sync, the kernel marks unwritten pages as clean, so recovery can read them from the page cache
 * and a new sync would succeed without writing them. Bytes that are already on disk do not change,
 * so a torn rewrite loses nothing. */
static int write_last_batch(const struct recover *recover, int file) {
    const struct log_replay_end *end = &recover->end;
    uint64_t from = end->last / LOG_BLOCK * LOG_BLOCK;
    return fs_status(fs_write_at(
        file, from, slice_make(recover->bytes.data + from, log_round_up(end->offset) - from)));
}

static int persist_tail(const struct recover *recover, const struct log_segment_file *newest) {
    const struct log_files *files = recover->files;
    int result = write_last_batch(recover, newest->file);
    if (result == 0) {
        result = fs_status(fs_sync_data(newest->file));
    }
    if (result == 0) {
        result = fs_status(fs_sync_directory(files->dir));
    }
    if (result == 0) {
        /* The segment's name is now durable. Write the record even if it exists; see
         * write_last_batch() for the reason. */
        result = log_newest_store(files, newest->number);
    }
    return result;
}

/* Decides whether the data after the newest segment's last complete batch is a torn tail or
 * corruption. Replaces a torn tail, and makes the recovered state durable. */
static enum error_code recover_tail(struct recover *recover) {
    const struct log_files *files = recover->files;
    struct log_recovery *recovery = recover->recovery;
    const struct log_segment_file *newest = &recovery->segments[recovery->n_segments - 1];
    const struct log_replay_end *end = &recover->end;
    struct log_trailing_records remains =
        log_find_trailing_records(buffer_slice(&recover->bytes), end->offset,
                                  log_record_seed(files->identity, newest->number), end->sequence);
    char name[LOG_SEGMENT_NAME_SIZE];
    log_segment_name(newest->number, name);
    if (remains.later) {
        return error_set(recover->error, ERROR_CORRUPT,
                         "log segment %s/%s is corrupt at offset %" PRIu64 ": batch %" PRIu64
                         " is not readable, although a later batch at offset %" PRIu64
                         " is intact; " LOG_REBUILD_ADVICE,
                         files->dir, name, end->offset, end->sequence, remains.later_offset);
    }
    if (recovery->n_segments == 1 && end->offset == LOG_BLOCK && end->sequence != 1) {
        return error_set(recover->error, ERROR_CORRUPT,
                         "log segment %s/%s should start with batch %" PRIu64
                         " and a Raft state record, but is empty; " LOG_REBUILD_ADVICE,
                         files->dir, name, end->sequence);
    }
    if (remains.same) {
        replace_torn_batch(recover, newest->number);
    }
    int result = files->inspector == NULL ? persist_tail(recover, newest) : 0;
    if (result != 0) {
        return error_set_errno(recover->error, -result,
                               "cannot repair the end of log segment %s/%s during recovery",
                               files->dir, name);
    }
    recovery->tail = (struct log_tail){
        .number = newest->number,
        .file = newest->file,
        .size = newest->size,
        .offset = end->offset,
        .sequence = end->sequence,
        .sealed = end->sealed,
    };
    return ERROR_NONE;
}

static enum error_code check_complete(const struct recover *recover) {
    for (unsigned g = 0; g < log_index_groups(recover->index); g++) {
        uint64_t missing = log_index_first_missing(recover->index, g);
        if (missing != 0) {
            return error_set(recover->error, ERROR_CORRUPT,
                             "entry %" PRIu64
                             " of shard %u is missing from the log segments in %s (the oldest "
                             "segment may have been deleted); " LOG_REBUILD_ADVICE,
                             missing, g, recover->files->dir);
        }
    }
    return ERROR_NONE;
}

static enum error_code check_newest(const struct recover *recover, const struct listing *listing) {
    unsigned n = listing->n_numbers;
    if ((n > 0 ? listing->numbers[n - 1] : 0) >= recover->recorded) {
        return ERROR_NONE;
    }
    char name[LOG_SEGMENT_NAME_SIZE];
    log_segment_name(recover->recorded, name);
    return error_set(recover->error, ERROR_CORRUPT,
                     "log segment %s/%s is missing, and it was the newest one; " LOG_REBUILD_ADVICE,
                     recover->files->dir, name);
}

static enum error_code recover_existing(struct recover *recover, const struct listing *listing) {
    const uint64_t *numbers = listing->numbers;
    unsigned n = listing->n_numbers;
    if (numbers[0] == 0 || numbers[n - 1] >= UINT32_MAX) {
        return error_set(recover->error, ERROR_CORRUPT,
                         "a log segment in %s has an invalid sequence number in its file name",
                         recover->files->dir);
    }
    recover->recovery->segments = mem_zalloc(n, sizeof *recover->recovery->segments);
    for (unsigned k = 0; k < n; k++) {
        if (numbers[k] != numbers[0] + k) {
            char name[LOG_SEGMENT_NAME_SIZE];
            log_segment_name(numbers[0] + k, name);
            return error_set(
                recover->error, ERROR_CORRUPT,
                "log segment %s/%s is missing, but later ones exist; " LOG_REBUILD_ADVICE,
                recover->files->dir, name);
        }
        enum error_code code = recover_segment(recover, numbers[k], k == 0);
        if (code != ERROR_NONE) {
            return code;
        }
    }
    enum error_code code = check_complete(recover);
    return code == ERROR_NONE ? recover_tail(recover) : code;
}

static enum error_code create_log(struct recover *recover) {
    const struct log_files *files = recover->files;
    struct log_recovery *recovery = recover->recovery;
    struct log_spare spare;
    if (recovery->n_spares > 0) {
        spare = recovery->spares[--recovery->n_spares];
    } else {
        snprintf(spare.name, sizeof spare.name, "next-1");
        spare.file = log_file_prepare(files->dir, spare.name, files->segment_size, true);
        if (spare.file < 0) {
            return error_set_errno(recover->error, -spare.file, "cannot create a log segment in %s",
                                   files->dir);
        }
    }
    recovery->segments = mem_zalloc(1, sizeof *recovery->segments);
    recovery->segments[0] =
        (struct log_segment_file){.number = 1, .file = spare.file, .size = files->segment_size};
    recovery->n_segments = 1;
    int result = log_file_activate(files, &spare, 1, 1, files->segment_size);
    if (result != 0) {
        return error_set_errno(recover->error, -result, "cannot create a log segment in %s",
                               files->dir);
    }
    log_index_segment_add(recover->index, 1);
    recovery->tail = (struct log_tail){
        .number = 1,
        .file = spare.file,
        .size = files->segment_size,
        .offset = LOG_BLOCK,
        .sequence = 1,
        .sealed = true,
    };
    return ERROR_NONE;
}

static enum error_code recover_directory(struct recover *recover, bool must_exist,
                                         struct listing *listing) {
    const struct log_files *files = recover->files;
    int result = files->inspector == NULL ? fs_status(fs_ensure_directory(files->dir)) : 0;
    if (result == 0) {
        result = fs_status(fs_list(files->dir, listing_add, listing));
    }
    if (result != 0) {
        return error_set_errno(recover->error, -result, "cannot open log directory %s", files->dir);
    }
    if (listing->n_numbers > 0) {
        qsort(listing->numbers, listing->n_numbers, sizeof *listing->numbers, number_compare);
    }
    if (listing->n_numbers == 0 && must_exist) {
        return error_set(recover->error, ERROR_CORRUPT,
                         "log directory %s is empty, but this node previously had a Raft "
                         "log; " LOG_REBUILD_ADVICE,
                         files->dir);
    }
    enum error_code code = log_newest_load(files, must_exist, &recover->recorded, recover->error);
    if (code == ERROR_NONE) {
        code = check_newest(recover, listing);
    }
    if (code == ERROR_NONE && files->inspector == NULL) {
        code = recover_spares(files, listing, recover->recovery, recover->error);
    }
    if (code != ERROR_NONE) {
        return code;
    }
    if (listing->n_numbers == 0) {
        return files->inspector == NULL ? create_log(recover) : ERROR_NONE;
    }
    return recover_existing(recover, listing);
}

enum error_code log_recover(const struct log_files *files, bool must_exist, struct log_index *index,
                            struct log_recovery *recovery, struct error *error) {
    ASSERT(files->segment_size % LOG_BLOCK == 0 && files->segment_size >= 2 * LOG_BLOCK);
    struct error ignored_error;
    if (error == NULL) {
        error = &ignored_error;
    }
    *recovery = (struct log_recovery){.n_segments = 0};
    struct recover recover = {.files = files, .index = index, .recovery = recovery, .error = error};
    struct listing listing = {.numbers = NULL};
    enum error_code code = recover_directory(&recover, must_exist, &listing);
    buffer_free(&recover.bytes);
    listing_free(&listing);
    if (code != ERROR_NONE) {
        log_recovery_free(recovery, true);
    }
    return code;
}

void log_recovery_free(struct log_recovery *recovery, bool closes_files) {
    if (closes_files) {
        for (unsigned k = 0; k < recovery->n_segments; k++) {
            close(recovery->segments[k].file);
        }
        for (unsigned k = 0; k < recovery->n_spares; k++) {
            close(recovery->spares[k].file);
        }
    }
    mem_free(recovery->segments);
    recovery->segments = NULL;
    recovery->n_segments = 0;
    recovery->n_spares = 0;
}
