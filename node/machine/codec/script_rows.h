/* The rows that a script's process reads from its shard.
 *
 *   NAME   u8 enum row_space, u32+ key
 *   ROW    u8 whether it exists, and if so u8 type, u32+ value, u64 version, u64 expiry
 *   CALLER u64 token, u32+ the arguments of ONCE that precede its command, or nothing */
#pragma once

#include "base/bytes.h"
#include "base/limits.h"
#include "node/machine/codec/command.h"
#include "node/machine/codec/project_name.h"

/* Whether a row belongs to the script's database or to its companion. */
enum row_space { ROW_OF_KEY, ROW_OF_PAGE };

struct row_name {
    enum row_space space;
    struct slice key;
};

struct script_row {
    bool exists;
    uint8_t type;
    struct slice value;
    uint64_t version;
    uint64_t expires_at_ms;
};

/* The version of a key that a script has written, until the script's entry is in the log. It
 * matches no version that a client can name. SCRIPT_REPLAY takes it to mean that the key exists. */
#define VERSION_PENDING UINT64_MAX

static inline void row_name_encode(struct buffer *out, struct row_name name) {
    buffer_put_u8(out, (uint8_t)name.space);
    buffer_put_bytes(out, name.key);
}

/* Returns false at the end of the list, and also sets names->failed if the name is malformed. */
static inline bool row_name_next(struct reader *names, struct row_name *name) {
    if (names->rest.size == 0) {
        return false;
    }
    uint8_t space = reader_u8(names);
    *name = (struct row_name){space == ROW_OF_KEY ? ROW_OF_KEY : ROW_OF_PAGE, reader_bytes(names)};
    names->failed = names->failed || space > ROW_OF_PAGE || name->key.size == 0 ||
                    name->key.size > LIMIT_KEY_SIZE;
    return !names->failed;
}

static inline void script_row_encode(struct buffer *out, const struct script_row *row) {
    buffer_put_u8(out, row->exists);
    if (row->exists) {
        buffer_put_u8(out, row->type);
        buffer_put_bytes(out, row->value);
        buffer_put_u64(out, row->version);
        buffer_put_u64(out, row->expires_at_ms);
    }
}

static inline struct script_row script_row_read(struct reader *reader) {
    struct script_row row = {.exists = reader_u8(reader) != 0};
    if (row.exists) {
        row.type = reader_u8(reader);
        row.value = reader_bytes(reader);
        row.version = reader_u64(reader);
        row.expires_at_ms = reader_u64(reader);
    }
    return row;
}

/* Whether the read fetches the rows or the sources of scripts. SCRIPT EXISTS is a client's read. */
static inline bool command_reads_for_script(const struct command *command) {
    return command_reads_script_rows(command->kind) ||
           (project_kind_of(command->project) == PROJECT_OF_SCRIPTS &&
            command->kind != COMMAND_VERSIONS);
}
