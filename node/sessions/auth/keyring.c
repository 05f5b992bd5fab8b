#include "node/sessions/auth/keyring.h"

#include <stdlib.h>

#include "base/mem.h"

enum { RETRY_MS = 100 };

struct keyring {
    struct keyring_port port;
    struct credential_table table;
    bool is_loaded;
    uint64_t time_ms;
    uint64_t next_expiry_ms; /* of the credentials that were valid at the last check */
    struct op read;
    bool is_reading;
    uint64_t retry_ms;
};

struct keyring *keyring_new(const struct keyring_port *port) {
    struct keyring *keyring = mem_zalloc(1, sizeof *keyring);
    keyring->port = *port;
    keyring->next_expiry_ms = UINT64_MAX;
    return keyring;
}

void keyring_free(struct keyring *keyring) {
    mem_free(keyring->table.entries);
    mem_free(keyring);
}

bool keyring_is_loaded(const struct keyring *keyring) {
    return keyring->is_loaded;
}

const struct credential_table *keyring_table(const struct keyring *keyring) {
    return &keyring->table;
}

static int compare_ids(const void *a, const void *b) {
    uint64_t left = ((const struct named_credential *)a)->token.id;
    uint64_t right = ((const struct named_credential *)b)->token.id;
    return (left > right) - (left < right);
}

const struct named_credential *keyring_find(const struct keyring *keyring, uint64_t id) {
    const struct credential_table *table = &keyring->table;
    const struct named_credential key = {.token.id = id};
    const struct named_credential *found =
        table->count > 0 ? bsearch(&key, table->entries, table->count, sizeof key, compare_ids)
                         : NULL;
    bool has_expired = found != NULL && found->token.expires_at_ms != 0 &&
                       found->token.expires_at_ms <= keyring->time_ms;
    return has_expired ? NULL : found;
}

enum session_role keyring_role(enum credential_role role) {
    static const enum session_role roles[] = {[CREDENTIAL_ADMIN] = ROLE_ADMIN,
                                              [CREDENTIAL_PLATFORM] = ROLE_PLATFORM,
                                              [CREDENTIAL_BACKUP] = ROLE_BACKUP,
                                              [CREDENTIAL_MONITOR] = ROLE_MONITOR};
    return roles[role];
}

static void note_change(struct keyring *keyring) {
    keyring->port.on_change(keyring->port.data);
    keyring->next_expiry_ms = UINT64_MAX;
    for (size_t i = 0; i < keyring->table.count; i++) {
        uint64_t at_ms = keyring->table.entries[i].token.expires_at_ms;
        if (at_ms > keyring->time_ms && at_ms < keyring->next_expiry_ms) {
            keyring->next_expiry_ms = at_ms;
        }
    }
}

void keyring_set_time(struct keyring *keyring, uint64_t time_ms) {
    /* The estimate falls when a leader corrects a wall clock that was ahead. */
    bool has_fallen = time_ms < keyring->time_ms && keyring->table.count > 0;
    keyring->time_ms = time_ms;
    if (has_fallen || time_ms >= keyring->next_expiry_ms) {
        note_change(keyring);
    }
}

/* --- reading the table --- */

bool keyring_update(struct keyring *keyring, const struct result *result) {
    struct credential_table table;
    if (result->kind != RESULT_BULK ||
        !credential_table_decode(buffer_slice(&result->data), &table)) {
        return result->kind == RESULT_NIL;
    }
    if (table.index <= keyring->table.index) {
        mem_free(table.entries);
        return true;
    }
    qsort(table.entries, table.count, sizeof *table.entries, compare_ids);
    mem_free(keyring->table.entries);
    keyring->table = table;
    keyring->is_loaded = true;
    note_change(keyring);
    return true;
}

void keyring_encode_read(const struct keyring *keyring, struct buffer *out) {
    const struct command command = {.kind = COMMAND_CREDENTIALS};
    command_encode_numbers(out, &command, &keyring->table.digest, 1);
}

static void on_read(struct op *op, struct result *result) {
    struct keyring *keyring = op->data;
    op_free_command(op);
    keyring->is_reading = false;
    if (!keyring_update(keyring, result)) {
        keyring->retry_ms = keyring->port.now_ms(keyring->port.data) + RETRY_MS;
    }
}

static void start_read(struct keyring *keyring, enum read_level level) {
    if (keyring->is_reading || keyring->port.now_ms(keyring->port.data) < keyring->retry_ms) {
        return;
    }
    keyring->is_reading = true;
    keyring->read = (struct op){.level = level, .done = on_read, .data = keyring};
    keyring_encode_read(keyring, &keyring->read.command);
    keyring->port.submit(keyring->port.data, &keyring->read);
}

void keyring_follow(struct keyring *keyring, uint64_t index, uint64_t digest) {
    if (digest == keyring->table.digest) {
        keyring->is_loaded = true;
    } else if (index > keyring->table.index) {
        start_read(keyring, READ_EVENTUAL);
    }
}

void keyring_poll(struct keyring *keyring) {
    start_read(keyring, READ_LINEARIZABLE);
}
