#include "tests/unit/node/machine/generated/internal.h"

#include "node/lsm/row/digest.h"
#include "node/machine/catalog/token_table.h"
#include "node/machine/codec/project_name.h"
#include "node/machine/codec/usage.h"
#include "tests/generator/arguments.h"
#include "tests/unit/node/machine/generated/replicas.h"

static const enum command_kind kinds[] = {COMMAND_AUTHENTICATE,
                                          COMMAND_BROWSE,
                                          COMMAND_COUNT_EXPIRING,
                                          COMMAND_CREDENTIALS,
                                          COMMAND_DUE_QUEUES,
                                          COMMAND_DUE_QUEUES_FROM,
                                          COMMAND_ELEMENTS,
                                          COMMAND_EXPIRE_RECEIPTS,
                                          COMMAND_FENCE,
                                          COMMAND_INCARNATION,
                                          COMMAND_INFO_COUNTS,
                                          COMMAND_LIST_PUT_BACK,
                                          COMMAND_LMPOP_WITH_RECEIPT,
                                          COMMAND_NOTIFICATIONS,
                                          COMMAND_PROJECT_SET_LIMITS,
                                          COMMAND_PURGE,
                                          COMMAND_PURGE_DELAY,
                                          COMMAND_QPROBE,
                                          COMMAND_ROWS,
                                          COMMAND_SCRIPT_BEGIN,
                                          COMMAND_SETTLE_RECEIPTS,
                                          COMMAND_SET_NOTIFICATIONS,
                                          COMMAND_SPLIT_POINT,
                                          COMMAND_TOKEN_ADD,
                                          COMMAND_TOKEN_OWNER,
                                          COMMAND_TOKEN_REVOKE,
                                          COMMAND_USAGE,
                                          COMMAND_USAGE_ADD,
                                          COMMAND_USAGE_ADD_WORK,
                                          COMMAND_USAGE_DAYS,
                                          COMMAND_XREADGROUP_PROBE,
                                          COMMAND_XREAD_PROBE,
                                          COMMAND_ZMPOP_WITH_RECEIPT,
                                          COMMAND_ZSET_PUT_BACK};

static uint64_t draw_number(struct prng *prng, struct slice project, enum command_kind kind,
                            unsigned at) {
    bool names_token =
        kind == COMMAND_TOKEN_ADD || kind == COMMAND_TOKEN_REVOKE || kind == COMMAND_AUTHENTICATE;
    if ((names_token && at == 0) || kind == COMMAND_TOKEN_OWNER) {
        /* Real IDs are random, so projects never share one. This is also the hash of the name. */
        return digest_seed(project) + (names_token ? prng_below(prng, 2) : 0);
    }
    bool is_usage =
        kind == COMMAND_USAGE_ADD || kind == COMMAND_USAGE_ADD_WORK || kind == COMMAND_USAGE_DAYS;
    if (is_usage && at == 0) {
        return replicas_state().clock_ms / USAGE_DAY_MS - prng_below(prng, 2);
    }
    bool pops = command_has_trait(kind, TRAIT_HAS_RECEIPT);
    if ((pops || kind == COMMAND_SETTLE_RECEIPTS) && at == 1) {
        return 1 + replicas_state().applied_index / 64; /* The number of the attempt must grow. */
    }
    if (pops) {
        return prng_below(prng, 2) * 1000; /* A large receipt has several rows. */
    }
    if (kind == COMMAND_PROJECT_SET_LIMITS) {
        return 0; /* Clients suspend their projects often enough. */
    }
    return prng_below(prng, 4) == 0 ? prng_below(prng, 1000) : prng_below(prng, 5);
}

/* All salts and digests of secrets consist of zeros, so that some logins succeed. */
static void put_argument(struct prng *prng, struct slice project, const struct command_rule *rule,
                         unsigned at, struct buffer *out) {
    static const uint8_t zeros[COMMAND_HASH_SIZE];
    uint8_t hash[COMMAND_HASH_SIZE];
    switch (rule->args[at]) {
    case 'k':
        arguments_put_key(prng, rule->type == KEY_ZSET ? "sorted-set" : key_type_name(rule->type),
                          out);
        return;
    case 'v':
    case 'p':
        buffer_append(out, rule->kind == COMMAND_XREADGROUP_PROBE ? "g" : "1", prng_below(prng, 2));
        return;
    case 's':
        buffer_put_u64(out, 1);
        buffer_put_u64(out, prng_below(prng, 2));
        return;
    case 't':
        buffer_append(out, zeros, COMMAND_SALT_SIZE);
        return;
    case 'h':
        token_hash(zeros, slice_make(zeros, sizeof zeros), hash);
        buffer_append(out, rule->is_write ? hash : zeros, sizeof hash);
        return;
    default:
        buffer_put_u64(out, draw_number(prng, project, rule->kind, at) + (rule->args[at] == 'o'));
    }
}

static struct slice last_bulk(struct slice elements) {
    for (size_t at = elements.size; at-- > 0;) {
        struct reader tail =
            reader_make(slice_make(elements.data + at + 1, elements.size - at - 1));
        struct slice bytes = reader_bytes(&tail);
        if (elements.data[at] == RESULT_TAG_BULK && bytes.size > 0 && reader_done(&tail)) {
            return bytes;
        }
    }
    return (struct slice){0};
}

/* Only the end of the previous page has a valid cursor. */
static void browse_elements(struct prng *prng, struct slice project) {
    struct buffer key = {0}, cursor = {0}, encoded = {0};
    arguments_put_key(prng, prng_below(prng, 2) == 0 ? "stream" : "generic", &key);
    do {
        const struct slice args[] = {buffer_slice(&key), buffer_slice(&cursor),
                                     SLICE_U64(1 + prng_below(prng, 30))};
        encoded.size = 0;
        command_encode(&encoded, &(struct command){.kind = COMMAND_ELEMENTS, .project = project},
                       args, 3);
        struct result result = replicas_read(buffer_slice(&encoded));
        buffer_assign(&cursor, last_bulk(buffer_slice(&result.data)));
        result_free(&result);
    } while (cursor.size > 0 && prng_below(prng, 8) != 0);
    buffer_free(&key);
    buffer_free(&cursor);
    buffer_free(&encoded);
}

void internal_submit(struct prng *prng, struct slice project) {
    const struct command_rule *rule =
        &command_rules[kinds[prng_below(prng, sizeof kinds / sizeof kinds[0])]];
    struct command command = {.kind = rule->kind, .n_args = rule->n_letters};
    struct buffer args = {0}, encoded = {0};
    uint8_t slot[PROJECT_OF_USAGE_SIZE];
    if (rule->level > replicas_state().level) {
        return;
    }
    if (rule->kind == COMMAND_ELEMENTS) {
        browse_elements(prng, project);
        return;
    }
    if (!command_has_trait(rule->kind, TRAIT_PROJECTLESS)) {
        command.project =
            rule->kind == COMMAND_TOKEN_OWNER ? project_of_usage(project, slot) : project;
    }
    for (unsigned i = 0; i < rule->n_letters; i++) {
        struct buffer arg = {0};
        put_argument(prng, project, rule, i, &arg);
        buffer_put_bytes(&args, buffer_slice(&arg));
        buffer_free(&arg);
    }
    command.args = buffer_slice(&args);
    command_copy(&encoded, &command);
    if (rule->is_write) {
        replicas_propose(buffer_slice(&encoded), 0, NULL);
    } else {
        struct result result = replicas_read(buffer_slice(&encoded));
        result_free(&result);
    }
    buffer_free(&args);
    buffer_free(&encoded);
}
