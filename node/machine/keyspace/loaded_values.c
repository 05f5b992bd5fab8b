#include "node/machine/keyspace/loaded_values.h"

void loaded_values_drop(struct loaded_values *loaded, struct loaded_value *value) {
    loaded->bytes -= value->bytes;
    hash_table_remove(&loaded->table, &value->node);
    list_remove(&value->link);
    buffer_free(&value->name);
    buffer_free(&value->copy);
    mem_free(value);
}

void keyspace_free_loaded(struct keyspace *keyspace) {
    LIST_DRAIN(struct loaded_value, value, &keyspace->loaded->list, link) {
        loaded_values_drop(keyspace->loaded, value);
    }
    hash_table_free(&keyspace->loaded->table);
    mem_free(keyspace->loaded);
    keyspace->loaded = NULL;
}

/* A turn has several times the metered work of loading the values again, which bounds the cost of
 * the reloads. The values stay listed, so the charges do not change. */
void keyspace_end_turn_if_due(struct keyspace *keyspace) {
    enum { TURN_PER_RELOAD = 4 };
    struct machine_work *work = keyspace->work;
    struct loaded_values *loaded = keyspace->loaded;
    uint64_t reload_us = loaded != NULL ? loaded->bytes / REPLAY_BYTES_PER_US : 0;
    uint64_t turn_us = work->meter.total_us - keyspace->turn_began_us;
    if (keyspace->command_uses_copies || turn_us < TURN_PER_RELOAD * reload_us ||
        !work->is_value_slot_awaited(work)) {
        return;
    }
    if (loaded != NULL) {
        LIST_EACH(struct loaded_value, value, &loaded->list, link) {
            if (value->copy.size > work->unreserved_bytes) {
                buffer_free(&value->copy);
            }
        }
    }
    work->return_value_slot(work);
}
