#include <string.h>

#include "backup/format/backup.h"
#include "tests/unit/test.h"

TEST(a_flipped_bit_never_changes_the_wall_time) {
    static struct backup_manifest written = {.id = "0123456789abcdef",
                                             .cluster = "shop",
                                             .cluster_id = "0123456789abcdef",
                                             .created = "2026-01-31T12:00:00Z",
                                             .release = "1",
                                             .n_shards = 1,
                                             .shards = {{.file = "shard-0.db",
                                                         .index = 1,
                                                         .term = 1,
                                                         .clock_ms = 1769860800000,
                                                         .lag_ms = -20123,
                                                         .digest = "0123456789abcdef"}}};
    static struct backup_manifest parsed;
    struct buffer text = {0};
    struct error error;
    memset(written.shards[0].sha256, 'a', BACKUP_HASH_SIZE - 1);
    backup_write_manifest(&written, &text);
    assert_int_equal(backup_parse_manifest(buffer_slice(&text), &parsed, &error), ERROR_NONE);
    for (size_t bit = 0; bit < 8 * text.size; bit++) {
        text.data[bit / 8] ^= (uint8_t)(1U << bit % 8);
        if (backup_parse_manifest(buffer_slice(&text), &parsed, &error) == ERROR_NONE) {
            assert_int_equal(backup_wall_ms(&parsed.shards[0]), backup_wall_ms(&written.shards[0]));
        }
        text.data[bit / 8] ^= (uint8_t)(1U << bit % 8);
    }
    buffer_free(&text);
}
