#include "node/machine/codec/statements.h"

void statement_queue(struct buffer *queue, enum statement statement, const struct sql_value *values,
                     size_t n) {
    buffer_put_u8(queue, (uint8_t)statement);
    buffer_put_u8(queue, (uint8_t)n);
    for (size_t i = 0; i < n; i++) {
        buffer_put_u8(queue, values[i].is_bytes);
        if (values[i].is_bytes) {
            buffer_put_bytes(queue, values[i].bytes);
        } else {
            buffer_put_u64(queue, values[i].number);
        }
    }
}
