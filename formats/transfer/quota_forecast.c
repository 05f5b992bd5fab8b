#include "formats/transfer/quota_forecast.h"

static bool is_repeated(struct quota_forecast *forecast, const struct forecast_row *row) {
    if (key_set_memory(&forecast->seen) > forecast->memory_max) {
        key_set_free(&forecast->seen);
    }
    struct buffer name = {0};
    buffer_put_u64(&name, row->project);
    buffer_append_slice(&name, row->key);
    bool is_new = key_set_add(&forecast->seen, buffer_slice(&name));
    buffer_free(&name);
    return !is_new;
}

bool quota_forecast_admit(struct quota_forecast *forecast, const struct forecast_row *row,
                          uint64_t quota_bytes, uint64_t *used_bytes) {
    if (quota_bytes == UINT64_MAX || is_repeated(forecast, row)) {
        return true;
    }
    uint64_t used = (*used_bytes > row->old_size ? *used_bytes - row->old_size : 0) + row->size;
    if (used > quota_bytes && used > *used_bytes) {
        return false;
    }
    *used_bytes = used;
    return true;
}
