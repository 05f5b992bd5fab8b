#include "node/sessions/position.h"

#include <string.h>

#include "base/crc32c.h"
#include "base/number.h"

enum { POSITION_VERSION = 1 };

/* A session that has seen nothing cannot have lost anything in a restore. */
static uint32_t cluster_mark(const char *cluster, uint64_t restored_id, uint64_t index) {
    return crc32c(index > 0 ? (uint32_t)restored_id : 0, cluster, strlen(cluster));
}

void position_write(char text[POSITION_SIZE + 1], const char *cluster, uint64_t restored_id,
                    unsigned shard, uint64_t index) {
    struct buffer bytes = {0};
    buffer_put_u8(&bytes, POSITION_VERSION);
    buffer_put_u32(&bytes, cluster_mark(cluster, restored_id, index));
    buffer_put_u16(&bytes, (uint16_t)shard);
    buffer_put_u64(&bytes, index);
    buffer_put_u32(&bytes, crc32c(0, bytes.data, bytes.size));
    hex_encode(bytes.data, POSITION_BYTES, text);
    buffer_free(&bytes);
}

static enum error_code not_a_position(struct error *error) {
    return error_set(error, ERROR_SYNTAX,
                     "this is not a session token: pass the exact reply of TOKEN");
}

enum error_code position_read(struct slice text, const char *cluster, uint64_t restored_id,
                              unsigned *shard, uint64_t *index, struct error *error) {
    uint8_t bytes[POSITION_BYTES];
    if (!hex_decode(text, bytes, POSITION_BYTES)) {
        return not_a_position(error);
    }
    struct reader reader = reader_make(slice_make(bytes, sizeof bytes));
    unsigned version = reader_u8(&reader);
    uint32_t mark = reader_u32(&reader);
    unsigned read_shard = reader_u16(&reader);
    uint64_t read_index = reader_u64(&reader);
    if (reader_u32(&reader) != crc32c(0, bytes, sizeof bytes - sizeof(uint32_t))) {
        return not_a_position(error);
    }
    if (version != POSITION_VERSION) {
        return error_set(error, ERROR_VERSION,
                         "the session token has format version %u, but this node supports %d",
                         version, POSITION_VERSION);
    }
    if (mark != cluster_mark(cluster, restored_id, read_index)) {
        return error_set(error, ERROR_MISMATCH,
                         "this session token belongs to another cluster than '%s'%s", cluster,
                         restored_id != 0 ? ", or was issued before the cluster was restored" : "");
    }
    *shard = read_shard;
    *index = read_index;
    return ERROR_NONE;
}
