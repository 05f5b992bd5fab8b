/* Encodes session tokens, which the TOKEN command returns. A token holds the log position that a
 * session has seen, so that the client can continue on another connection to any node.
 *
 * The text is the hexadecimal form of these little-endian fields: u8 version (1), u32 CRC-32C of
 * the cluster's name, u16 shard, u64 log index, and u32 CRC-32C of the preceding bytes. A token is
 * opaque but not secret, because a forged one can only make its own session wait.
 *
 * In a restored cluster, the CRC of the name is seeded with session_host.restored_id, because the
 * writes that an earlier token covers may be lost. */
#pragma once

#include "base/bytes.h"
#include "base/error.h"

enum { POSITION_BYTES = 1 + 4 + 2 + 8 + 4, POSITION_SIZE = 2 * POSITION_BYTES };

void position_write(char text[POSITION_SIZE + 1], const char *cluster, uint64_t restored_id,
                    unsigned shard, uint64_t index);
/* Fails with ERROR_SYNTAX for malformed text, ERROR_VERSION for a later format, and ERROR_MISMATCH
 * for another cluster's token. Sets the outputs only on success. */
enum error_code position_read(struct slice text, const char *cluster, uint64_t restored_id,
                              unsigned *shard, uint64_t *index, struct error *error);
