/* The backup format, which `invoke-kv backup` writes and `invoke-kvd restore` reads. A backup is a
 * directory with one SQLite file per shard. Its manifest, `backup.json`, lists the files and is
 * written last.
 *
 * Since format 2, a shard may consist of a small database plus its SSTables and blob files, which
 * are called parts. `shard-N.db.parts` has one line per part, with its name, size, salt and
 * SHA-256.
 *
 * A partial backup lacks the shards that were unavailable. Its manifest has format 3 and is named
 * `partial.json`, so earlier releases treat the directory as an unfinished backup. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "backup/format/origin.h"
#include "base/bytes.h"
#include "base/error.h"
#include "base/limits.h"

enum {
    BACKUP_FORMAT_VERSION = 3,
    BACKUP_NAME_SIZE = 129,
    BACKUP_HASH_SIZE = 65,
    BACKUP_FILE_NAME_SIZE = 64
};
enum { BACKUP_PARTS_MAX = 1 << 16, BACKUP_PARTS_TEXT_MAX = BACKUP_PARTS_MAX * 192 };

#define BACKUP_MANIFEST "backup.json"
#define BACKUP_PARTIAL_MANIFEST "partial.json"

struct backup_shard {
    char file[BACKUP_FILE_NAME_SIZE]; /* within the directory */
    uint64_t index;                   /* index of the last applied entry */
    uint64_t term;                    /* term of that entry */
    uint64_t clock_ms;                /* the shard's cluster time */
    int64_t lag_ms;                   /* wall time minus clock_ms */
    uint64_t keys;
    uint64_t used_bytes;
    uint64_t size;                 /* bytes of the file */
    char digest[17];               /* of the state, hexadecimal */
    char sha256[BACKUP_HASH_SIZE]; /* of the file, hexadecimal */
    uint64_t parts_size;           /* bytes of all parts */
    /* Hash of the parts list, or empty if there are no parts. */
    char parts_sha256[BACKUP_HASH_SIZE];
    unsigned level; /* feature level; 0 if an older release wrote or served the backup */
};

/* The wall time of the shard's last entry. */
static inline uint64_t backup_wall_ms(const struct backup_shard *shard) {
    return shard->clock_ms + (uint64_t)shard->lag_ms;
}

/* Call it after setting clock_ms. Older releases give no wall time, for which 0 stands. */
static inline void backup_set_wall_ms(struct backup_shard *shard, uint64_t wall_ms) {
    shard->lag_ms = wall_ms != 0 ? (int64_t)(wall_ms - shard->clock_ms) : 0;
}

struct backup_part {
    char file[BACKUP_FILE_NAME_SIZE];
    uint64_t size;
    char salt[17]; /* hexadecimal; uniquely identifies the file */
    char sha256[BACKUP_HASH_SIZE];
};

/* A zeroed struct is valid. */
struct backup_parts {
    struct backup_part *items;
    size_t n;
};

struct backup_manifest {
    char id[17];                    /* random, hexadecimal */
    char cluster[BACKUP_NAME_SIZE]; /* name */
    char cluster_id[17];            /* hexadecimal */
    char created[32];               /* as in 2026-01-31T12:00:00Z */
    char release[32];               /* of the program that wrote it */
    char origin[ORIGIN_TEXT_SIZE];  /* empty unless the cluster knows what it was restored from */
    unsigned n_shards;
    bool is_partial;
    /* The number of shards before any split. Only a partial backup records it, because it may lack
     * every shard that knows of a split. */
    unsigned n_initial_shards;
    struct backup_shard shards[LIMIT_SHARDS];
};

/* The result of verifying a backup with a test restore. */
struct backup_verification {
    uint64_t verified_at_s; /* Unix time */
    uint64_t duration_ms;   /* from the start of the backup to its verification */
    uint64_t size;          /* bytes of the databases */
};

/* False for a shard that a partial backup lacks, and for a child that a replay has not reached. */
static inline bool backup_has_shard(const struct backup_manifest *manifest, unsigned shard) {
    return shard < manifest->n_shards && manifest->shards[shard].index > 0;
}

static inline const char *backup_manifest_name(const struct backup_manifest *manifest) {
    return manifest->is_partial ? BACKUP_PARTIAL_MANIFEST : BACKUP_MANIFEST;
}

/* "shard-N.db". */
void backup_file_name(unsigned shard, char name[BACKUP_FILE_NAME_SIZE]);

/* Appends the manifest as JSON. */
void backup_write_manifest(const struct backup_manifest *manifest, struct buffer *out);
/* ERROR_CORRUPT, or ERROR_VERSION when a newer release wrote it. */
enum error_code backup_parse_manifest(struct slice text, struct backup_manifest *manifest,
                                      struct error *error);
/* Whether the directory holds a partial backup. */
bool backup_is_partial(const char *dir);
/* Reads and parses the manifest of the complete or partial backup in `dir`. */
enum error_code backup_read_manifest(const char *dir, struct backup_manifest *manifest,
                                     struct error *error);

/* Returns the wall time of the newest entry in any shard. Earlier times need an older backup. */
uint64_t backup_newest_wall_ms(const struct backup_manifest *manifest);
/* Returns the total size of all shards' files. */
uint64_t backup_bytes(const struct backup_manifest *manifest);

void backup_write_verification(const struct backup_verification *proof, struct buffer *out);
bool backup_parse_verification(struct slice text, struct backup_verification *proof);

/* SHA-256 and size of a file; blocks. */
enum error_code backup_hash_file(const char *path, char sha256[BACKUP_HASH_SIZE], uint64_t *size,
                                 struct error *error);
/* Verifies the sizes and hashes of a shard's files. Blocks. ERROR_CORRUPT names the file that
 * differs. */
enum error_code backup_check_file(const char *dir, const struct backup_shard *shard,
                                  struct error *error);

/* --- backup_parts.c --- */

bool backup_has_parts(const struct backup_shard *shard);
/* Formats the file name of the shard's parts list. */
void backup_parts_name(const struct backup_shard *shard, char name[BACKUP_FILE_NAME_SIZE]);
/* Adds a zeroed part whose name is the shard's file name plus `suffix`. Returns NULL if the suffix
 * is invalid or the list is full. */
struct backup_part *backup_parts_add(struct backup_parts *parts, const struct backup_shard *shard,
                                     struct slice suffix);
void backup_parts_free(struct backup_parts *parts);
/* Appends the encoded list, which must not be empty, and sets parts_size and parts_sha256 in
 * `shard`. */
void backup_write_parts(const struct backup_parts *parts, struct backup_shard *shard,
                        struct buffer *out);
/* Parses a parts list. Fails with ERROR_CORRUPT and an empty list if it is malformed or does not
 * match the hash in `shard`. */
enum error_code backup_parse_parts(struct slice text, const struct backup_shard *shard,
                                   struct backup_parts *parts, struct error *error);
/* Reads and parses the shard's parts list in `dir`. A shard without parts yields an empty list. */
enum error_code backup_read_parts(const char *dir, const struct backup_shard *shard,
                                  struct backup_parts *parts, struct error *error);
