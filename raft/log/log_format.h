/* The on-disk format of the log's segments, batches and records.
 *
 * A segment is a file of a fixed size (a multiple of LOG_BLOCK) whose first block is its header:
 *
 *      0  magic "IKVSEG1\n"                      8 bytes
 *      8  format version                         u32
 *     12  number of groups                       u32
 *     16  segment number                         u64   also the file's name
 *     24  identity of the data directory         u64
 *     32  sequence of the segment's first batch  u64
 *     40  size of the file                       u64
 *     48  CRC-32C of bytes 0 to 47               u32
 *     52  zeros up to LOG_BLOCK
 *
 * Batches follow the header. A batch is a series of records with the same sequence number, which
 * increases by one per batch, across segments. Each batch takes one write and one sync, so an
 * incomplete batch was never acknowledged. A flag marks its last record. Records are 8-byte
 * aligned:
 *
 *      0  header CRC-32C, see below              u32
 *      4  CRC-32C of the payload                 u32
 *      8  size of the payload                    u32
 *     12  type; bit 7: last record of its batch  u8
 *     13  kind of the entry, 0 for other types   u8
 *     14  group                                  u16
 *     16  sequence of the batch                  u64
 *     24  term                                   u64
 *     32  index                                  u64
 *     40  payload, then zeros up to a multiple of 8
 *
 * The header CRC covers the directory identity, the segment number and the record's offset, none of
 * which is stored in the record, followed by bytes 4 to 39. A record is therefore valid only at its
 * original location, and not inside a client's value or in a recycled segment. */
#pragma once

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

#include "base/bytes.h"
#include "base/error.h"
#include "raft/log/log.h"

enum {
    LOG_BLOCK = 4096,
    LOG_SEGMENT_HEADER = 52,
    LOG_RECORD_HEADER = 40,
    LOG_STATE_SIZE = 40, /* one group's part of a LOG_RECORD_STATE */
    LOG_VERSION = 1
};

enum log_record_type {
    LOG_RECORD_ENTRY = 1,           /* appends an entry; discards entries at or after index */
    LOG_RECORD_VOTE = 2,            /* term; index is the node voted for */
    LOG_RECORD_RESET = 3,           /* the group's log continues after (index, term) */
    LOG_RECORD_TRUNCATE_PREFIX = 4, /* truncates the log up to (index, term) */
    LOG_RECORD_STATE = 5,           /* state of every group; starts each segment */
    LOG_RECORD_RELOCATED = 6,       /* a copy of an entry from an older segment */
    LOG_RECORD_PAD = 7,             /* fills space */
    LOG_RECORD_SEAL = 8             /* proves that the previous batch was synced */
};

struct log_record {
    enum log_record_type type;
    bool last; /* the last record of its batch */
    enum log_entry_kind kind;
    unsigned group;
    uint32_t size; /* payload size */
    uint32_t payload_crc;
    uint64_t sequence;
    uint64_t term;
    uint64_t index;
};

struct log_segment_header {
    uint64_t number;
    uint64_t identity;
    uint64_t base_sequence;
    uint64_t size;
    unsigned n_groups;
};

/* Bytes that a record with this payload takes in a segment. */
static inline uint64_t log_record_size(uint64_t payload_size) {
    return (LOG_RECORD_HEADER + payload_size + 7) & ~(uint64_t)7;
}

static inline uint64_t log_round_up(uint64_t size) {
    return (size + LOG_BLOCK - 1) & ~(uint64_t)(LOG_BLOCK - 1);
}

/* `out` has LOG_BLOCK bytes. */
void log_segment_header_encode(const struct log_segment_header *header, uint8_t *out);
/* Decodes a segment header and validates its magic, CRC and version. The caller validates the other
 * fields. Fails with ERROR_CORRUPT or ERROR_VERSION. */
enum error_code log_segment_header_decode(struct slice bytes, struct log_segment_header *header,
                                          struct error *error);

/* Returns the initial value for the header CRC of every record in the segment. */
uint32_t log_record_seed(uint64_t identity, uint64_t segment_number);
/* `out` has LOG_RECORD_HEADER bytes. */
void log_record_encode(const struct log_record *record, uint32_t seed, uint64_t offset,
                       uint8_t *out);
/* Decodes the record header at `offset`. Returns false if it is corrupt or invalid, or if the
 * payload would extend past the segment. Does not verify the payload's CRC. */
bool log_record_decode(struct slice segment, uint64_t offset, uint32_t seed,
                       struct log_record *record);
/* Like log_record_decode(), but `bytes` starts at `offset` of the segment. */
bool log_record_decode_at(struct slice bytes, uint64_t offset, uint32_t seed,
                          struct log_record *record);
/* Return a decoded record's payload, and verify its CRC. */
struct slice log_record_payload(struct slice segment, uint64_t offset,
                                const struct log_record *record);
bool log_record_intact(struct slice segment, uint64_t offset, const struct log_record *record);

/* True when a whole, intact batch with this sequence starts at `offset`; *end is where it ends. */
bool log_batch_find(struct slice segment, uint64_t offset, uint32_t seed, uint64_t sequence,
                    uint64_t *end);

/* Describes the records found after the last complete batch. */
struct log_trailing_records {
    bool later;            /* found a record of a batch later than `sequence` */
    uint64_t later_offset; /* offset of the first such record */
    bool same;             /* found a record of batch `sequence` itself */
};

/* Scans every aligned position from `offset` for records of batch `sequence` or later batches. */
struct log_trailing_records log_find_trailing_records(struct slice segment, uint64_t offset,
                                                      uint32_t seed, uint64_t sequence);

/* Payload of a LOG_RECORD_STATE: n_groups times LOG_STATE_SIZE bytes. */
void log_state_encode(const struct log_group_state *states, unsigned n_groups, uint8_t *out);
bool log_state_decode(struct slice payload, struct log_group_state *states, unsigned n_groups);

/* File name of a segment: 16 hexadecimal digits and ".seg". */
enum { LOG_SEGMENT_NAME_SIZE = 21 };
void log_segment_name(uint64_t number, char name[LOG_SEGMENT_NAME_SIZE]);
bool log_segment_name_parse(const char *name, uint64_t *number);

/* The common suffix of error messages about a corrupt log. */
#define LOG_REBUILD_ADVICE                                                                         \
    "acknowledged data may be lost, so this node cannot start: rebuild it from its peers "         \
    "(replace the node)"

/* Makes recovery read-only. `invoke-kvd verify` supplies replacements for fs_open() and
 * fs_read_at() that bypass the page cache. */
struct log_inspector {
    int (*open)(const char *path);
    ssize_t (*read_at)(int fd, uint64_t offset, void *data, size_t size);
};

/* The log directory and the parameters that all its segments share. */
struct log_files {
    const char *dir;
    uint64_t identity;
    uint64_t segment_size;
    unsigned n_groups;
    const struct log_inspector *inspector; /* NULL in a server */
};

/* Opens and reads a file for recovery. Failures are returned as -errno. */
int log_files_open(const struct log_files *files, const char *path);
ssize_t log_files_read(const struct log_files *files, int file, void *data, size_t size);

/* Joins `dir` and `name` into `out`, which has PATH_MAX bytes. Returns false if the path is too
 * long. */
bool log_path(char *out, const char *dir, const char *name);
