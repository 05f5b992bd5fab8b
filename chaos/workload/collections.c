/* Lists, hashes, sets, sorted sets and streams of many pages. Each unit of the history is a
 * database with two keys of one type. Some commands run in scripts, which must behave the same. */
#include "chaos/check/collection_commands.h"
#include "chaos/workload/load.h"
#include "chaos/workload/once.h"

enum { DATABASES = 4 }; /* per project, so that their scripts share a queue */

static const char plain_script[] = "return redis.pcall(unpack(ARGV))";
/* Other clients would miss the key if only some of these writes took effect. */
static const char moving_script[] = "local reply = redis.pcall(unpack(ARGV)) "
                                    "if redis.call('COPY', KEYS[1], 'copy') == 1 then "
                                    "  redis.call('DEL', KEYS[1]) "
                                    "  redis.call('RENAME', 'copy', KEYS[1]) "
                                    "end "
                                    "return reply";

struct session {
    uint32_t unit;
    struct once once;
};

static struct once *session_of(struct client *client, uint32_t unit) {
    struct session *session = (struct session *)client->own + unit % ARENA_SLOTS;
    if (session->unit != unit) {
        *session = (struct session){.unit = unit};
    }
    return &session->once;
}

static void abbreviate(struct buffer *reply, const struct answer_value *value) {
    if (value->type == ANSWER_ARRAY) {
        for (size_t i = 0; i < value->size; i++) {
            abbreviate(reply, &value->elements[i]);
        }
    } else if (value->type == ANSWER_INTEGER) {
        buffer_printf(reply, "%s%lld", reply->size > 0 ? " " : "", (long long)value->integer);
    } else {
        collection_abbreviate(reply,
                              value->type == ANSWER_NIL ? slice_of("nil") : answer_text(value));
    }
}

static void record_invocation(struct client *client, uint32_t unit,
                              const struct collection_command *command) {
    op_begin(client, op_kind_name(command->kind));
    op_integer(client, "p", unit);
    op_text(client, "k", command->key);
    if (command->to != NULL) {
        op_text(client, "to", command->to);
    }
    if (command->ttl_ms > 0) {
        op_integer(client, "ttl", command->ttl_ms);
    }
    if (collection_is_short(command->kind)) {
        op_text(client, "v", command->text);
    }
    op_invoke(client);
}

static void record_completion(struct client *client, enum op_kind kind) {
    const struct answer_value *value = &client->answer.value;
    struct buffer reply = {0};
    op_end(client);
    if (client->answer.outcome == ANSWER_OK && collection_is_short(kind)) {
        abbreviate(&reply, value);
        op_bytes(client, "v", buffer_slice(&reply));
    } else if (client->answer.outcome == ANSWER_OK) {
        op_integer(client, "v", answer_number(value, answer_is(value, "OK")));
    }
    op_done(client);
    buffer_free(&reply);
}

/* Returns the words that precede a command. Scripts fetch or guess keys that are not declared. */
static struct words draw_script(struct client *client, const char *key, bool is_write) {
    const char *verb = is_write || client_below(client, 2) == 0 ? "EVAL" : "EVAL_RO";
    switch (client_below(client, 8)) {
    case 0:
        return words_make(4, (const char *const[]){"EVAL", moving_script, "1", key});
    case 1:
        return words_make(4, (const char *const[]){verb, plain_script, "1", key});
    case 2:
    case 3:
        return words_make(3, (const char *const[]){verb, plain_script, "0"});
    default:
        return (struct words){0};
    }
}

/* Most writes are idempotent, because each unknown outcome multiplies the states to search. */
static void execute(struct client *client, uint32_t unit, struct collection_command command) {
    char project[64];
    struct buffer text = {0};
    bool is_write = !op_kind_is_read(command.kind);
    struct words words = draw_script(client, command.key, is_write);
    project_name(client->group, unit / DATABASES, project, sizeof project);
    link_select(client->link, unit % DATABASES);
    collection_expand(&text, command.text);
    for (struct slice rest = buffer_slice(&text); rest.size > 0;) {
        struct slice word = slice_cut(&rest, ' ');
        words_add(&words, word.data, word.size);
    }
    record_invocation(client, unit, &command);
    if (is_write && !link_is_library(client->link) && client_below(client, 4) != 0) {
        once_command(client, session_of(client, unit), project, &words);
    } else {
        link_command(client->link, project, &words, is_write, &client->answer);
    }
    record_completion(client, command.kind);
    buffer_free(&text);
}

static void begin_collections(struct client *client) {
    client->link = client_open_link(client);
    client->own = mem_zalloc(ARENA_SLOTS, sizeof(struct session));
}

static void step_collections(struct client *client) {
    uint32_t unit = arena_take(client);
    execute(client, unit, collection_draw(&client->prng, unit % COLLECTION_TYPES));
}

/* Reads both keys of every database that was ever used. */
static void finish_collections(struct client *client) {
    uint32_t n = 2 * arena_units(client->group);
    for (uint32_t i = client->index; i < n; i += client->group->n_clients) {
        do {
            execute(client, i / 2, collection_read_all(i % COLLECTION_KEYS));
        } while (client->answer.outcome != ANSWER_OK && client_tries_again(client));
    }
}

static void end_collections(struct client *client) {
    mem_free(client->own);
}

const struct workload_kind workload_collections = {
    .name = "collections",
    .weight = 3,
    .least = 2,
    .pace = 1,
    .rotate = 200,
    .slots = COLLECTION_TYPES,
    .begin = begin_collections,
    .step = step_collections,
    .finish = finish_collections,
    .end = end_collections,
};
