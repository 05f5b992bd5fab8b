#include "node/sessions/auth/keyring.h"

#include <stdlib.h>

#include "base/mem.h"
#include "node/sessions/limits.h"

enum { RETRY_MS = 100 };

struct keyring {
    struct session_host *host;
    struct credential_table table;
    bool is_loaded;
    uint64_t time_ms;
    uint64_t next_expiry_ms; /* of the credentials that were valid at the last check */
    struct op read;
    bool is_reading;
    uint64_t retry_ms;
};

struct keyring *keyring_new(struct session_host *host) {
    struct keyring *keyring = mem_zalloc(1, sizeof *keyring);
    keyring->host = host;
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

void keyring_sign_in(struct session *session, const struct named_credential *credential) {
    session_limits_leave(session);
    session_access_become(&session->access, keyring_role(credential->token.access),
                          credential->name, credential->token.id);
}

/* --- ending connections --- */

/* Commands in flight still get their replies, so that the client learns their outcome. */
static void end_invalid_sessions(struct keyring *keyring) {
    LIST_EACH_SAFE(struct session, session, &keyring->host->sessions, link) {
        uint64_t id = session->access.credential_id;
        if (id != 0 && session->access.role != ROLE_NONE && keyring_find(keyring, id) == NULL) {
            session->closing = true;
            session_notify(session);
        }
    }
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
        end_invalid_sessions(keyring);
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
    end_invalid_sessions(keyring);
    return true;
}

static void encode_read(const struct keyring *keyring, struct buffer *out) {
    const struct command command = {.kind = COMMAND_CREDENTIALS};
    command_encode_numbers(out, &command, &keyring->table.digest, 1);
}

void keyring_prepare_read(const struct session *session, struct call_step *step) {
    encode_read(session->host->keyring, &step->command);
    step->shard = 0;
}

static void on_read(struct op *op, struct result *result) {
    struct keyring *keyring = op->data;
    op_free_command(op);
    keyring->is_reading = false;
    if (!keyring_update(keyring, result)) {
        keyring->retry_ms = session_host_now_ms(keyring->host) + RETRY_MS;
    }
}

static void start_read(struct keyring *keyring, enum read_level level) {
    const struct session_host *host = keyring->host;
    if (keyring->is_reading || session_host_now_ms(host) < keyring->retry_ms) {
        return;
    }
    keyring->is_reading = true;
    keyring->read = (struct op){.level = level, .done = on_read, .data = keyring};
    encode_read(keyring, &keyring->read.command);
    host->port.submit(host->port.data, &keyring->read);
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
