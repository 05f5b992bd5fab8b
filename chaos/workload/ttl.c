/* Keys with a TTL. One client sets each key and may extend or remove its TTL. All clients read the
 * key until it is gone. */
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "base/mem.h"
#include "chaos/workload/load.h"

enum { WATCHED = 4 /* live keys per client */ };
enum { PROBED_TTL_MS = 50, PROBE_DELAY_MS = 3 };

struct ttl_key {
    uint32_t unit;
    int64_t ttl_ms;   /* the last TTL set; 0 for none */
    uint64_t set_at;  /* in ns; 0 until the key is set */
    bool was_changed; /* PEXPIRE or PERSIST was tried */
};

/* The keys of all clients in the group. Any client reads an entry, but only its owner writes it. */
struct ttl_keys {
    pthread_mutex_t lock;
    struct ttl_key list[CLIENTS_MAX][WATCHED];
    unsigned n;
};

static struct ttl_keys all = {.lock = PTHREAD_MUTEX_INITIALIZER};

static void begin_op(struct client *client, const char *op, uint32_t unit, char *project,
                     size_t project_size, char *key, size_t key_size) {
    uint32_t number = unit % PROJECTS_OF_WORKLOAD;
    project_name(client->group, number, project, project_size);
    (void)snprintf(key, key_size, "t%" PRIu32, unit);
    op_begin(client, op);
    op_integer(client, "p", number);
    op_text(client, "k", key);
}

static void execute(struct client *client, const char *project, const struct words *words,
                    bool is_write) {
    op_invoke(client);
    link_command(client->link, project, words, is_write, &client->answer);
    op_end(client);
}

static void read_key(struct client *client, uint32_t unit) {
    char project[64];
    char key[32];
    begin_op(client, "get", unit, project, sizeof project, key, sizeof key);
    struct words words = words_make(2, (const char *const[]){"GET", key});
    execute(client, project, &words, false);
    const struct answer_value *value = &client->answer.value;
    if (client->answer.outcome == ANSWER_OK && value->type == ANSWER_NIL) {
        op_nil(client, "v");
    } else if (client->answer.outcome == ANSWER_OK) {
        op_bytes(client, "v", answer_text(value));
    }
    op_done(client);
}

static void set_key(struct client *client, struct ttl_key *ttl_key) {
    static const int64_t ttls[] = {5, 20, 50, 200, 500, 1000, 2000, 4000, 8000};
    char project[64];
    char key[32];
    char value[64];
    char ttl[32];
    ttl_key->ttl_ms = ttls[client_below(client, sizeof ttls / sizeof *ttls)];
    begin_op(client, "set", ttl_key->unit, project, sizeof project, key, sizeof key);
    unique_value(client, value, sizeof value);
    (void)snprintf(ttl, sizeof ttl, "%" PRId64, ttl_key->ttl_ms);
    op_text(client, "v", value);
    op_integer(client, "ttl", ttl_key->ttl_ms);
    struct words words = words_make(5, (const char *const[]){"SET", key, value, "PX", ttl});
    execute(client, project, &words, true);
    op_done(client);
    ttl_key->set_at = clock_now();
    /* Random reads would rarely fall into the first milliseconds after the expiry. */
    if (ttl_key->ttl_ms <= PROBED_TTL_MS) {
        (void)usleep((useconds_t)(ttl_key->ttl_ms + PROBE_DELAY_MS) * 1000);
        read_key(client, ttl_key->unit);
    }
}

/* PEXPIRE, PERSIST or DEL. */
static void change_key(struct client *client, struct ttl_key *ttl_key) {
    char project[64];
    char key[32];
    char ttl[32];
    uint64_t dice = client_below(client, 5);
    struct words words = {0};
    begin_op(client,
             dice < 3   ? "expire"
             : dice < 4 ? "persist"
                        : "delete",
             ttl_key->unit, project, sizeof project, key, sizeof key);
    words_add_text(&words, dice < 3 ? "PEXPIRE" : dice < 4 ? "PERSIST" : "DEL");
    words_add_text(&words, key);
    if (dice < 3) {
        ttl_key->ttl_ms = 100 + (int64_t)client_below(client, 5000);
        (void)snprintf(ttl, sizeof ttl, "%" PRId64, ttl_key->ttl_ms);
        op_integer(client, "ttl", ttl_key->ttl_ms);
        words_add_text(&words, ttl);
    } else if (dice == 3) {
        ttl_key->ttl_ms = 2000; /* Keep reading the persistent key for this long. */
    }
    execute(client, project, &words, true);
    if (client->answer.outcome == ANSWER_OK) {
        op_integer(client, "v", answer_number(&client->answer.value, -1));
    }
    op_done(client);
    ttl_key->was_changed = true;
    ttl_key->set_at = clock_now();
}

static bool is_over(const struct ttl_key *ttl_key) {
    return ttl_key->set_at != 0 &&
           clock_now() - ttl_key->set_at > (uint64_t)(ttl_key->ttl_ms + 6500) * UINT64_C(1000000);
}

static uint32_t any_unit(struct client *client) {
    (void)pthread_mutex_lock(&all.lock);
    uint64_t owner = client_below(client, all.n);
    uint32_t unit = all.list[owner][client_below(client, WATCHED)].unit;
    (void)pthread_mutex_unlock(&all.lock);
    return unit;
}

static void step_ttl(struct client *client) {
    struct ttl_key *ttl_key = &((struct ttl_key *)client->own)[client_below(client, WATCHED)];
    if (ttl_key->set_at == 0) {
        set_key(client, ttl_key);
    } else if (is_over(ttl_key)) {
        (void)pthread_mutex_lock(&all.lock);
        *ttl_key = (struct ttl_key){.unit = arena_take(client)};
        (void)pthread_mutex_unlock(&all.lock);
    } else if (!ttl_key->was_changed && client_below(client, 25) == 0) {
        change_key(client, ttl_key);
    } else {
        read_key(client, any_unit(client));
    }
}

static void begin_ttl(struct client *client) {
    client->link = client_open_link(client);
    (void)pthread_mutex_lock(&all.lock);
    client->own = all.list[client->index];
    for (unsigned i = 0; i < WATCHED; i++) {
        all.list[client->index][i] = (struct ttl_key){.unit = arena_take(client)};
    }
    all.n = client->index + 1 > all.n ? client->index + 1 : all.n;
    (void)pthread_mutex_unlock(&all.lock);
}

/* Reads each of the client's current keys one last time. */
static void finish_ttl(struct client *client) {
    for (unsigned i = 0; i < WATCHED; i++) {
        const struct ttl_key *ttl_key = &((struct ttl_key *)client->own)[i];
        do {
            read_key(client, ttl_key->unit);
        } while (client->answer.outcome != ANSWER_OK && client_tries_again(client));
    }
}

const struct workload_kind workload_ttl = {
    .name = "ttl",
    .weight = 3,
    .least = 2,
    .pace = 1,
    .rotate = 1, /* every key that is taken is a new one */
    .slots = 1,
    .begin = begin_ttl,
    .step = step_ttl,
    .finish = finish_ttl,
};
