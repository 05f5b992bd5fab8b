/* Startup with a log that is corrupt, incomplete or on a failing disk. */
#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/crc32c.h"
#include "raft/log/log_files.h"
#include "raft/log/log_newest.h"
#include "tests/sim/scenarios/log_process.h"
#include "tests/sim/thresholds.h"

enum { BATCHES_MAX = 64 };

static struct inode *find_file_by_name(const char *name) {
    char path[DISK_PATH_SIZE];
    snprintf(path, sizeof path, LOG_DIR "/%s", name);
    struct inode *inode = disk_find(standalone_disk(), path);
    ASSERT(inode != NULL);
    return inode;
}

static uint8_t *byte_of(const char *name, uint64_t offset) {
    struct inode *inode = find_file_by_name(name);
    ASSERT(offset < inode->size);
    return inode_bytes(inode) + offset;
}

static uint8_t *segment_byte(uint32_t number, uint64_t offset) {
    char name[LOG_SEGMENT_NAME_SIZE];
    log_segment_name(number, name);
    return byte_of(name, offset);
}

/* Finds the start of each batch in a segment and the end of the last. Returns the batch count. */
static unsigned find_batches(uint32_t number, uint64_t offsets[BATCHES_MAX + 1]) {
    struct slice bytes = slice_make(segment_byte(number, 0), LIMIT_SEGMENT_SIZE_MIN);
    struct log_segment_header header;
    struct error error;
    EXPECT(log_segment_header_decode(bytes, &header, &error) == ERROR_NONE);
    uint32_t seed = log_record_seed(IDENTITY, number);
    unsigned n = 0;
    offsets[0] = LOG_BLOCK;
    while (log_batch_find(bytes, offsets[n], seed, header.base_sequence + n, &offsets[n + 1])) {
        n++;
        ASSERT(n < BATCHES_MAX);
    }
    return n;
}

/* ---- processes ---- */

struct outcome {
    bool must_exist;
    uint64_t calls_until_failure;
    enum error_code code;
    struct error error;
    struct log_group_state states[GROUPS];
};

static void inspect_log(void *data) {
    struct outcome *outcome = data;
    outcome->code = open_log(outcome->must_exist, &outcome->error);
    for (unsigned g = 0; g < GROUPS && outcome->code == ERROR_NONE; g++) {
        outcome->states[g] = log_state(opened, g);
    }
    die();
}

/* Opens the log and returns the result. The contents of the files are restored afterwards. */
static struct outcome try_open_log(bool must_exist) {
    struct outcome outcome = {.must_exist = must_exist};
    struct disk *disk = standalone_disk();
    struct {
        char path[DISK_PATH_SIZE];
        uint8_t *data;
        uint64_t size;
    } kept[16] = {0};
    unsigned n = 0;
    for (size_t i = 0; i < disk->names.n; i++) {
        const struct disk_name *name = &disk->names.items[i];
        if (!name->inode->is_dir && n < 16) {
            snprintf(kept[n].path, DISK_PATH_SIZE, "%s", name->path);
            kept[n].size = name->inode->size;
            kept[n].data = sim_alloc(name->inode->size);
            memcpy(kept[n++].data, inode_bytes(name->inode), name->inode->size);
        }
    }
    run_to_death(inspect_log, &outcome);
    for (unsigned i = 0; i < n; i++) {
        struct inode *inode = disk_find(disk, kept[i].path);
        if (inode != NULL && inode->size == kept[i].size) {
            memcpy(inode_bytes(inode), kept[i].data, kept[i].size);
        }
        sim_free(kept[i].data);
    }
    return outcome;
}

static struct outcome start(void) {
    return try_open_log(true);
}

static void expect_corrupt(const char *words) {
    struct outcome outcome = start();
    if (outcome.code != ERROR_CORRUPT || strstr(outcome.error.message, words) == NULL) {
        sim_fail("EXPECTED damage, \"%s\", not code %d: %s", words, (int)outcome.code,
                 outcome.code == ERROR_NONE ? "" : outcome.error.message);
    }
}

/* Writes six batches. Only a later batch or a seal proves that a batch was synced. */
static void write_batches(void *data) {
    const bool *seals = data;
    open_intact_log();
    for (unsigned i = 0; i < 5; i++) {
        append_batch(0, 3, 100);
    }
    append_batch(0, 1, 100);
    if (*seals) {
        thread_sleep(SIM_S);
    }
    die();
}

static void write_segments(void *data) {
    (void)data;
    open_intact_log();
    while (log_stats(opened).segments < 4) {
        append_batch(0, 3, 60 * KIB);
    }
    die();
}

/* ---- corruption ---- */

SCENARIO(damage_before_the_last_batch) {
    uint64_t offsets[BATCHES_MAX + 1] = {0};
    bool seals = false;
    run_to_death(write_batches, &seals);
    unsigned n = find_batches(1, offsets);
    EXPECT(n == 6);
    for (uint64_t offset = LOG_BLOCK; offset < offsets[n - 1]; offset += 23) {
        *segment_byte(1, offset) ^= 4;
        struct outcome outcome = start();
        /* Only a record's padding is unchecked, because it is never read. */
        if (outcome.code == ERROR_NONE) {
            EXPECT(outcome.states[0].last == 16);
        } else {
            EXPECT(outcome.code == ERROR_CORRUPT);
            EXPECT(strstr(outcome.error.message, "0000000000000001.seg") != NULL);
            EXPECT(strstr(outcome.error.message, "offset") != NULL);
        }
        *segment_byte(1, offset) ^= 4;
    }
}

/* The rest of the block is zeroed. Without a seal, that looks like a torn write. */
SCENARIO(damage_of_the_last_batch) {
    uint64_t offsets[BATCHES_MAX + 1] = {0};
    for (unsigned run = 0; run < 2; run++) {
        bool seals = run == 1;
        disk_wipe(standalone_disk());
        run_to_death(write_batches, &seals);
        (void)find_batches(1, offsets);
        memset(segment_byte(1, offsets[5]), 0, (size_t)(log_round_up(offsets[5]) - offsets[5]));
        struct outcome outcome = start();
        EXPECT(outcome.code == (seals ? ERROR_CORRUPT : ERROR_NONE));
        EXPECT(seals || outcome.states[0].last == 15);
    }
}

/* All headers of the last batch have reached the disk, but a payload has not. */
SCENARIO(a_torn_payload_is_not_believed) {
    uint64_t offsets[BATCHES_MAX + 1] = {0};
    bool seals = false;
    run_to_death(write_batches, &seals);
    EXPECT(find_batches(1, offsets) == 6);
    *segment_byte(1, offsets[5] + LOG_RECORD_HEADER + 10) ^= 4;
    struct outcome outcome = start();
    EXPECT(outcome.code == ERROR_NONE && outcome.states[0].last == 15);
}

/* A segment's header proves that the previous segment was synced. Every header, including the
 * newest, was itself synced before its file was renamed. */
SCENARIO(damage_in_older_segments) {
    uint64_t offsets[BATCHES_MAX + 1] = {0};
    run_to_death(write_segments, NULL);
    unsigned n = find_batches(1, offsets);
    *segment_byte(1, offsets[n] - 100) ^= 1;
    expect_corrupt("0000000000000001.seg is corrupt");
    *segment_byte(1, offsets[n] - 100) ^= 1;
    for (uint32_t number = 1; number <= 4; number++) {
        *segment_byte(number, 20) ^= 1;
        expect_corrupt(".seg");
        *segment_byte(number, 20) ^= 1;
    }
    EXPECT(start().code == ERROR_NONE);
}

static struct log_record record_at(uint32_t number, uint64_t offset) {
    struct log_record record;
    EXPECT(log_record_decode(slice_make(segment_byte(number, 0), LIMIT_SEGMENT_SIZE_MIN), offset,
                             log_record_seed(IDENTITY, number), &record));
    return record;
}

/* Replaces a record of segment 1 for one start. Its checksum stays valid. */
static void expect_refused(uint64_t offset, struct log_record record, const char *words) {
    const struct log_record original = record_at(1, offset);
    log_record_encode(&record, log_record_seed(IDENTITY, 1), offset, segment_byte(1, offset));
    expect_corrupt(words);
    log_record_encode(&original, log_record_seed(IDENTITY, 1), offset, segment_byte(1, offset));
}

SCENARIO(log_repair_refuses_intact_records_that_contradict_each_other) {
    uint64_t offsets[BATCHES_MAX + 1] = {0};
    run_to_death(write_segments, NULL);
    uint64_t offset = offsets[find_batches(1, offsets) - 1];
    while (record_at(1, offset).type != LOG_RECORD_ENTRY) {
        offset += log_record_size(record_at(1, offset).size);
    }
    struct log_record record = record_at(1, offset);
    record.index += 10;
    expect_refused(offset, record, "outside its shard's log");
    record.group = LIMIT_SHARDS;
    expect_refused(offset, record, "unknown shard");
    record = record_at(1, LOG_BLOCK);
    record.type = LOG_RECORD_PAD;
    expect_refused(LOG_BLOCK, record, "does not start with a Raft state record");

    /* Segment 1 now records a term that segment 2 does not know. */
    struct log_group_state states[GROUPS];
    uint8_t *payload = segment_byte(1, LOG_BLOCK + LOG_RECORD_HEADER);
    record = record_at(1, LOG_BLOCK);
    EXPECT(log_state_decode(slice_make(payload, record.size), states, GROUPS));
    states[1].term++;
    log_state_encode(states, GROUPS, payload);
    record.payload_crc = crc32c(0, payload, record.size);
    expect_refused(LOG_BLOCK, record, "contradicts the preceding records");
}

SCENARIO(log_repair_refuses_a_foreign_segment_and_an_impossible_name) {
    struct log_segment_header header;
    struct error error;
    run_to_death(write_segments, NULL);
    EXPECT(log_segment_header_decode(slice_make(segment_byte(2, 0), LOG_BLOCK), &header, &error) ==
           ERROR_NONE);
    header.identity++;
    log_segment_header_encode(&header, segment_byte(2, 0));
    EXPECT(start().code == ERROR_MISMATCH);
    EXPECT(disk_rename(standalone_disk(), LOG_DIR "/0000000000000001.seg",
                       LOG_DIR "/0000000000000000.seg") == 0);
    expect_corrupt("invalid sequence number");
}

/* ---- missing files ---- */

static struct inode *remove_file(const char *name) {
    char path[DISK_PATH_SIZE];
    snprintf(path, sizeof path, LOG_DIR "/%s", name);
    struct inode *inode = find_file_by_name(name);
    inode_ref(inode);
    EXPECT(disk_unlink(standalone_disk(), path) == 0);
    return inode;
}

static void put_back(const char *name, struct inode *taken) {
    char path[DISK_PATH_SIZE];
    struct inode *inode;
    snprintf(path, sizeof path, LOG_DIR "/%s", name);
    EXPECT(disk_create(standalone_disk(), path, false, &inode) == 0);
    EXPECT(disk_resize(standalone_disk(), inode, taken->size) == 0);
    memcpy(inode_bytes(inode), inode_bytes(taken), taken->size);
}

SCENARIO(missing_segments) {
    run_to_death(write_segments, NULL);
    for (uint32_t number = 1; number <= 4; number++) {
        char name[LOG_SEGMENT_NAME_SIZE];
        log_segment_name(number, name);
        struct inode *taken = remove_file(name);
        expect_corrupt(number == 1 ? "entry 1 of shard 0" : name);
        put_back(name, taken);
        EXPECT(start().code == ERROR_NONE);
    }
    for (uint32_t number = 1; number <= 4; number++) {
        char name[LOG_SEGMENT_NAME_SIZE];
        log_segment_name(number, name);
        (void)remove_file(name);
    }
    EXPECT(start().code == ERROR_CORRUPT);
    EXPECT(try_open_log(false).code == ERROR_CORRUPT); /* the boot counter was lost as well */
}

/* Without `newest`, a missing segment would go unnoticed. The file may be absent only after an
 * interrupted first start, which has acknowledged nothing. */
SCENARIO(missing_record_of_the_newest_segment) {
    run_to_death(write_segments, NULL);
    (void)remove_file("newest");
    expect_corrupt("/newest, which names the newest log segment, is missing");
    EXPECT(try_open_log(false).code == ERROR_NONE);
    EXPECT(start().code == ERROR_NONE);
}

/* A crash can tear one slot, but two invalid slots are corruption. */
SCENARIO(damaged_record_of_the_newest_segment) {
    run_to_death(write_segments, NULL);
    for (size_t at = 0; at < LOG_NEWEST_SLOT_SIZE; at += 5) {
        *byte_of("newest", at) ^= 0x10; /* segment 4 */
        EXPECT(start().code == ERROR_NONE);
        *byte_of("newest", at) ^= 0x10;
        *byte_of("newest", LOG_BLOCK + at) ^= 0x10; /* segment 3 */
        struct inode *taken = remove_file("0000000000000004.seg");
        expect_corrupt("0000000000000004.seg is missing");
        put_back("0000000000000004.seg", taken);
        *byte_of("newest", LOG_BLOCK + at) ^= 0x10;
    }
    *byte_of("newest", LOG_NEWEST_SLOT_SIZE - 1) ^= 1;
    *byte_of("newest", LOG_BLOCK) ^= 1;
    expect_corrupt("corrupt");
    struct log_newest other = {.number = 4, .identity = IDENTITY + 1};
    log_newest_encode(&other, byte_of("newest", 0));
    EXPECT(start().code == ERROR_MISMATCH);
    other.identity = IDENTITY;
    uint8_t *slot = byte_of("newest", 0);
    log_newest_encode(&other, slot);
    bytes_put_u32(slot + 8, 2);
    bytes_put_u32(slot + 28, crc32c(0, slot, 28));
    EXPECT(start().code == ERROR_VERSION);
}

/* ---- leftovers ---- */

static void write_torn(void *data) {
    (void)data;
    open_intact_log();
    append_batch(0, 1, 472);
    append_batch(0, 20, 472); /* several blocks */
    die();
}

static void write_after_torn(void *data) {
    (void)data;
    open_intact_log();
    EXPECT(log_state(opened, 0).last == 1);
    append_batch(1, 2, 472);
    die();
}

/* What is left of a torn batch must not complete a later batch that is torn in the same place. */
SCENARIO(a_torn_batch_completes_no_later_one) {
    uint64_t offsets[BATCHES_MAX + 1] = {0};
    run_to_death(write_torn, NULL);
    EXPECT(find_batches(1, offsets) == 2);
    uint64_t torn = offsets[1];
    memset(segment_byte(1, torn), 0, 512); /* its first record is missing */
    run_to_death(write_after_torn, NULL);
    /* The log now has a batch of one record, the new batch, and the remains of the torn one. */
    struct slice bytes = slice_make(segment_byte(1, 0), LIMIT_SEGMENT_SIZE_MIN);
    uint32_t seed = log_record_seed(IDENTITY, 1);
    struct log_record record;
    EXPECT(find_batches(1, offsets) == 3 && offsets[1] == torn);
    EXPECT(log_record_decode(bytes, offsets[2], seed, &record) && record.group == 1);
    uint64_t sequence = record.sequence;
    unsigned n_left = 0;
    for (uint64_t k = 4; k < 20; k++) {
        if (log_record_decode(bytes, torn + k * 512, seed, &record)) {
            EXPECT(record.sequence < sequence);
            n_left++;
        }
    }
    EXPECT(n_left > 0);
    EXPECT(start().states[1].last == 2);
}

/* Simulates recycling by copying the records of segment 1 after the end of the log. */
SCENARIO(a_recycled_segment_brings_nothing_back) {
    uint64_t offsets[BATCHES_MAX + 1] = {0};
    run_to_death(write_segments, NULL);
    uint64_t last = start().states[0].last;
    uint64_t end = log_round_up(offsets[find_batches(4, offsets)]);
    memcpy(segment_byte(4, end), segment_byte(1, LOG_BLOCK), LIMIT_SEGMENT_SIZE_MIN - end);
    struct outcome outcome = start();
    EXPECT(outcome.code == ERROR_NONE && outcome.states[0].last == last);
}

/* ---- disks that fail ---- */

static void open_with_failure(void *data) {
    struct outcome *outcome = data;
    int before = open("/", O_RDONLY);
    close(before);
    standalone_disk()->calls_until_failure = outcome->calls_until_failure;
    outcome->code = open_log(false, &outcome->error);
    standalone_disk()->calls_until_failure = 0;
    if (outcome->code == ERROR_NONE) {
        outcome->states[0] = log_state(opened, 0);
        close_log();
    } else {
        end_loop();
    }
    EXPECT(open("/", O_RDONLY) == before); /* nothing stays open */
}

/* Recovery reports the error and leaks nothing. Once the disk works, all entries are there. */
SCENARIO(each_failing_call_of_a_start) {
    unsigned refused = 0;
    run_to_death(write_segments, NULL);
    uint64_t last = start().states[0].last;
    for (uint64_t call = 1; call <= 60; call++) {
        struct outcome outcome = {.calls_until_failure = call};
        EXPECT(process_run(open_with_failure, &outcome, 0, DIES_OF_PROCESS_CRASH));
        refused += outcome.code != ERROR_NONE;
        EXPECT(outcome.code == ERROR_IO ||
               (outcome.code == ERROR_NONE && outcome.states[0].last == last));
    }
    EXPECT(refused >= 10);
}

static bool has_name(const char *part) {
    return has_file(standalone_disk(), part);
}

SCENARIO(log_repair_after_each_failing_call_of_its_creation) {
    struct outcome outcome = {.code = ERROR_IO};
    while (outcome.code != ERROR_NONE) {
        disk_wipe(standalone_disk());
        outcome.calls_until_failure++;
        EXPECT(process_run(open_with_failure, &outcome, 0, DIES_OF_PROCESS_CRASH));
        run_to_death(write_batches, &(bool){false});
        EXPECT(start().states[0].last == 16);
    }
    EXPECT(outcome.calls_until_failure > 10);
}

static void write_first_batch(void *data) {
    (void)data;
    open_intact_log();
    append_batch(0, 20, 400);
    die();
}

/* The replacement must contain the state record with which every segment begins. */
SCENARIO(log_repair_replaces_a_torn_first_batch) {
    run_to_death(write_first_batch, NULL);
    memset(segment_byte(1, LOG_BLOCK), 0, DISK_SECTOR_SIZE);
    run_to_death(write_batches, &(bool){false});
    struct outcome outcome = start();
    EXPECT(outcome.code == ERROR_NONE && outcome.states[0].last == 16);
}

SCENARIO(log_repair_refuses_misplaced_and_truncated_segments) {
    char name[LOG_SEGMENT_NAME_SIZE];
    run_to_death(write_segments, NULL);
    memcpy(segment_byte(3, 0), segment_byte(2, 0), LIMIT_SEGMENT_SIZE_MIN);
    expect_corrupt("the file was renamed");
    log_segment_name(2, name);
    EXPECT(disk_resize(standalone_disk(), find_file_by_name(name), LIMIT_SEGMENT_SIZE_MIN / 2) ==
           0);
    expect_corrupt("its header says");
}

static void add_spare(const char *path, uint64_t size) {
    struct inode *inode;
    EXPECT(disk_create(standalone_disk(), path, false, &inode) == 0);
    EXPECT(disk_resize(standalone_disk(), inode, size) == 0);
}

static void run_low_on_space(void *data) {
    (void)data;
    open_intact_log();
    EXPECT(!has_name("spare-00000070") && has_name("spare-00000072"));
    log_set_disk_low(opened, true);
    RUN_LOOP_UNTIL(!has_name("spare-00000072"));
    die();
}

SCENARIO(log_repair_removes_unusable_and_excess_spares) {
    run_to_death(write_first_batch, NULL);
    add_spare(LOG_DIR "/spare-00000070", LOG_BLOCK);
    add_spare(LOG_DIR "/spare-00000071", LIMIT_SEGMENT_SIZE_MIN);
    add_spare(LOG_DIR "/spare-00000072", LIMIT_SEGMENT_SIZE_MIN);
    run_to_death(run_low_on_space, NULL);
    EXPECT(start().states[0].last == 20);
}

SCENARIO(log_repair_creates_the_first_segment_from_a_spare) {
    struct inode *directory;
    EXPECT(disk_create(standalone_disk(), LOG_DIR, true, &directory) == 0);
    add_spare(LOG_DIR "/spare-00000071", LIMIT_SEGMENT_SIZE_MIN);
    run_to_death(write_first_batch, NULL);
    EXPECT(!has_name("spare-00000071") && start().states[0].last == 20);
}

SCENARIO(log_repair_refuses_an_only_segment_that_was_zeroed) {
    char name[LOG_SEGMENT_NAME_SIZE];
    run_to_death(write_segments, NULL);
    for (uint32_t number = 1; number < 4; number++) {
        log_segment_name(number, name);
        (void)remove_file(name);
    }
    memset(segment_byte(4, LOG_BLOCK), 0, LIMIT_SEGMENT_SIZE_MIN - LOG_BLOCK);
    expect_corrupt("but is empty");
}

static bool is_filling_spare(void) {
    return has_name(".tmp");
}

static void recycle_while_filling(void *data) {
    open_intact_log();
    log_set_disk_low(opened, true);
    EXPECT(log_stats(opened).segments == 4);
    RUN_LOOP_UNTIL(is_filling_spare());
    const struct inode *oldest = find_file_by_name("0000000000000001.seg");
    log_truncate_prefix(opened, 0, *(const uint64_t *)data - 1);
    log_submit_pending(opened);
    RUN_LOOP_UNTIL(!has_name("0000000000000002.seg") && !is_filling_spare());
    EXPECT(disk_count_names(standalone_disk(), oldest) == 1);
    die();
}

SCENARIO(a_recycled_segment_replaces_an_unfinished_spare) {
    run_to_death(write_segments, NULL);
    uint64_t last = start().states[0].last;
    thresholds_minimize(); /* Filling a spare now takes many steps. */
    run_to_death(recycle_while_filling, &last);
    EXPECT(has_name("spare-") && start().states[0].last == last);
}

/* A spare that is abandoned or fails leaves no file, and the next attempt starts over. */
static void fill_spares(void *data) {
    const uint64_t size = 5 * (uint64_t)LOG_FILL_STEP / 2;
    struct log_spare spare = {.file = -1};
    uint64_t filled = 0;
    (void)data;
    log_spare_name(1, spare.name);
    EXPECT(mkdir(LOG_DIR, 0700) == 0);
    for (unsigned fails = 0; fails < 2; fails++) {
        for (unsigned i = 0; i < 2; i++) { /* The first step only reserves the space. */
            EXPECT(log_file_prepare_step(LOG_DIR, &spare, size, &filled) == 0);
        }
        EXPECT(filled == LOG_FILL_STEP && has_name(".tmp"));
        if (fails == 0) {
            log_file_abandon(LOG_DIR, &spare);
        } else {
            standalone_disk()->calls_until_failure = 1;
            EXPECT(log_file_prepare_step(LOG_DIR, &spare, size, &filled) == -EIO);
        }
        EXPECT(spare.file == -1 && !has_name(".tmp"));
    }
    for (unsigned i = 0; i < 4; i++) {
        EXPECT(has_name(".tmp") == (i > 0));
        EXPECT(log_file_prepare_step(LOG_DIR, &spare, size, &filled) == 0);
    }
    EXPECT(filled == size && has_name("spare-00000001") && !has_name(".tmp"));
    die();
}

SCENARIO(an_unfinished_spare_leaves_nothing) {
    run_to_death(fill_spares, NULL);
}

static void write_one(void *data) {
    struct disk_faults faults = *(const struct disk_faults *)data;
    open_intact_log();
    thread_sleep(SIM_S);
    standalone_disk()->faults = faults;
    append_batch(0, 1, 10);
}

/* The log waits for disk space, except when it is closing. */
static void run_out_of_space(void *data) {
    (void)data;
    open_intact_log();
    thread_sleep(SIM_S);
    standalone_disk()->capacity = standalone_disk()->used;
    for (unsigned i = 1; i <= 300; i++) {
        struct log_entry entry = {
            .term = 1, .kind = LOG_ENTRY_COMMAND, .payload = payload_for(i, 10 * KIB)};
        log_append(opened, 0, i, &entry, 1, NULL);
        payload_unref(entry.payload);
    }
    log_submit_pending(opened);
    thread_sleep(SIM_S);
    close_log();
}

SCENARIO(failed_writes_are_fatal) {
    struct disk_faults faults = standalone_disk()->faults;
    struct disk_faults writes = faults;
    struct disk_faults syncs = faults;
    writes.write_error = 1;
    syncs.sync_error = 1;
    EXPECT(!process_run(write_one, &writes, 0, DIES_OF_PROCESS_CRASH));
    EXPECT(strstr(last_exit_reason(), "cannot write to log segment") != NULL);
    standalone_disk()->faults = faults;
    EXPECT(!process_run(write_one, &syncs, 0, DIES_OF_PROCESS_CRASH));
    EXPECT(strstr(last_exit_reason(), "cannot sync log segment") != NULL);
    standalone_disk()->faults = faults;
    EXPECT(!process_run(run_out_of_space, NULL, 0, DIES_OF_PROCESS_CRASH));
    EXPECT(strstr(last_exit_reason(), "cannot start log segment") != NULL);
}

/* The log has accepted more entries than fit before it could know that the disk is full. Terms and
 * votes still fit in the rest of the last segment. */
static void wait_for_space(void *data) {
    struct disk *disk = standalone_disk();
    bool done = false;
    struct log_request request = {.done = on_request_done, .data = &done};
    (void)data;
    open_intact_log();
    thread_sleep(SIM_S);
    (void)uv_run(&loop, UV_RUN_NOWAIT);
    disk->capacity = disk->used;
    while (log_has_space(opened)) {
        append_batch(0, 1, 10 * KIB);
    }
    for (unsigned i = 0; i < 200; i++) {
        bool voted = false;
        struct log_request vote = {.done = on_request_done, .data = &voted};
        log_set_vote(opened, 1, i + 1, 2, &vote);
        log_submit_pending(opened);
        RUN_LOOP_UNTIL(voted);
    }
    uint64_t last = log_state(opened, 0).last;
    for (unsigned i = 1; i <= 300; i++) {
        struct log_entry entry = {
            .term = 1, .kind = LOG_ENTRY_COMMAND, .payload = payload_for(i, 10 * KIB)};
        log_append(opened, 0, last + i, &entry, 1, i == 300 ? &request : NULL);
        payload_unref(entry.payload);
    }
    log_submit_pending(opened);
    for (unsigned i = 0; i < 20; i++) {
        thread_sleep(100 * SIM_MS);
        (void)uv_run(&loop, UV_RUN_NOWAIT);
    }
    EXPECT(!done && !log_has_space(opened));
    disk->capacity = 8 * GIB;
    RUN_LOOP_UNTIL(done && log_has_space(opened));
    close_log();
    open_intact_log();
    EXPECT(log_state(opened, 0).last == last + 300 && log_state(opened, 1).term == 200);
    close_log();
}

SCENARIO(what_was_accepted_waits_for_space) {
    EXPECT(process_run(wait_for_space, NULL, 0, DIES_OF_PROCESS_CRASH));
}

static void truncate_first_entry(struct log_request *request) {
    log_truncate_prefix(opened, 0, 1);
    set_true(request->data);
}

/* A segment may hold entries that the log thread has written but not yet reported to the loop. It
 * must not be considered empty. */
static void truncate_while_written(void *data) {
    static const size_t sizes[] = {64 * KIB, 100, LIMIT_SEGMENT_SIZE_MIN - 16 * KIB};
    bool cut = false;
    bool done = false;
    struct log_request requests[] = {{.done = truncate_first_entry, .data = &cut},
                                     {0},
                                     {.done = on_request_done, .data = &done}};
    (void)data;
    open_intact_log();
    for (unsigned i = 0; i < 3; i++) {
        struct log_entry entry = {
            .term = 1, .kind = LOG_ENTRY_COMMAND, .payload = payload_for(i, sizes[i])};
        log_append(opened, 0, i + 1, &entry, 1, i == 1 ? NULL : &requests[i]);
        payload_unref(entry.payload);
    }
    log_submit_pending(opened);
    thread_sleep(SIM_S); /* All entries are written before the loop runs. */
    RUN_LOOP_UNTIL(cut && done);
    close_log();
    open_intact_log();
    EXPECT(log_state(opened, 0).first == 2 && log_state(opened, 0).last == 3);
    close_log();
}

SCENARIO(a_segment_stays_for_entries_not_yet_told) {
    EXPECT(process_run(truncate_while_written, NULL, 0, DIES_OF_PROCESS_CRASH));
}

static void recycle_with_failures(void *data) {
    const struct log_files files = {.dir = LOG_DIR};
    struct disk *disk = standalone_disk();
    struct log_spare spare = {.file = -1};
    char name[LOG_SEGMENT_NAME_SIZE];
    unsigned dropped = 0;
    (void)data;
    log_segment_name(1, name);
    log_spare_name(1, spare.name);
    for (uint64_t call = 1; spare.file < 0; call++) {
        disk_wipe(disk);
        EXPECT(mkdir(LOG_DIR, 0700) == 0);
        EXPECT(close(log_file_prepare(LOG_DIR, name, LOG_BLOCK, true)) == 0);
        EXPECT(disk_sync_dir(disk, LOG_DIR) == 0 && has_name(name));
        disk->calls_until_failure = call;
        int result = log_file_retire(&files, 1, &spare);
        disk->calls_until_failure = 0;
        EXPECT(result == 0 ? has_name(spare.name) == (spare.file >= 0) : spare.file < 0);
        dropped += result == 0 && spare.file < 0;
        disk_lose_power(disk);
        EXPECT(result != 0 || !has_name(name));
    }
    EXPECT(dropped > 0);
    die();
}

SCENARIO(a_recycled_segment_never_returns_whichever_call_fails) {
    standalone_disk()->faults.survival_chance = 0;
    run_to_death(recycle_with_failures, NULL);
}
