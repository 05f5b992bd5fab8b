/* Models of a project's quota, and of a bank. */
#include <inttypes.h>
#include <stdio.h>

#include "chaos/check/model.h"

unsigned model_key_slot(struct slice key) {
    unsigned slot = 0;
    size_t at = key.size;
    while (at > 0 && key.data[at - 1] >= '0' && key.data[at - 1] <= '9' && key.size - at < 3) {
        at--;
    }
    if (at == key.size) {
        return MODEL_KEYS;
    }
    for (; at < key.size; at++) {
        slot = slot * 10 + (unsigned)(key.data[at] - '0');
    }
    return slot < MODEL_KEYS ? slot : MODEL_KEYS;
}

static bool is_unknown(const struct op *op) {
    return op->outcome == OUTCOME_UNKNOWN;
}

static unsigned slot_of_key(const struct model_context *context, uint32_t key) {
    return model_key_slot(texts_get(&context->history->texts, key));
}

/* --- quota ------------------------------------------------------------------------------------ */

/* The quota model. Each word of the state is the size of a key plus its value, or 0 if the key is
 * missing. context->total is the quota. */

static int64_t count_keys(const struct model_state *state) {
    int64_t n = 0;
    for (unsigned i = 0; i < MODEL_KEYS; i++) {
        n += state->words[i] != 0 ? 1 : 0;
    }
    return n;
}

static uint64_t bytes_used(const struct model_state *state) {
    uint64_t sum = 0;
    for (unsigned i = 0; i < MODEL_KEYS; i++) {
        sum += state->words[i];
    }
    return sum;
}

static enum step quota_set(const struct model_context *context, const struct op *op,
                           struct model_state *next) {
    uint64_t used = bytes_used(next);
    next->words[slot_of_key(context, op->key)] =
        texts_get(&context->history->texts, op->key).size + (uint64_t)op->in.integer;
    uint64_t wanted = bytes_used(next);
    bool is_too_much = wanted > used && wanted > (uint64_t)context->total;
    if (op->outcome == OUTCOME_FAIL) { /* refused with -QUOTA, the only failure that gets here */
        return is_too_much ? STEP_PURE : STEP_NO;
    }
    return is_too_much ? STEP_NO : STEP_CHANGE;
}

static enum step quota_delete(const struct op *op, uint64_t *bytes) {
    bool existed = *bytes != 0;
    if (is_unknown(op) ? !existed : existed != (op->out.integer == 1)) {
        return STEP_NO;
    }
    *bytes = 0;
    return existed ? STEP_CHANGE : STEP_PURE;
}

static enum step quota_info(const struct model_context *context, const struct op *op,
                            const struct model_state *state) {
    const struct history *history = context->history;
    bool is_exact = op->out.type == VALUE_LIST && op->out.n == 3 &&
                    value_list_at(history, &op->out, 0) == count_keys(state) &&
                    value_list_at(history, &op->out, 1) == (int64_t)bytes_used(state) &&
                    value_list_at(history, &op->out, 2) == context->total;
    return is_exact ? STEP_PURE : STEP_NO;
}

static enum step quota_step(const struct model_context *context, const struct op *op,
                            struct model_state *next) {
    struct model_state before = *next;
    enum step step;
    switch (op->kind) {
    case OP_OPEN:
        return STEP_PURE;
    case OP_SET:
        step = quota_set(context, op, next);
        if (step != STEP_CHANGE) {
            *next = before;
        }
        return step;
    case OP_DELETE:
        return quota_delete(op, &next->words[slot_of_key(context, op->key)]);
    case OP_INFO:
        return quota_info(context, op, next);
    default:
        return STEP_NO;
    }
}

/* Any earlier write can explain a result, because it uses or frees quota. */
static bool quota_aids(const struct model_context *context, const struct op *a,
                       const struct op *b) {
    (void)context;
    return b->end > a->start && !op_kind_is_read(a->kind) && a->outcome != OUTCOME_FAIL;
}

static void quota_describe(const struct model_context *context, const struct model_state *state,
                           char *text, size_t size) {
    (void)snprintf(text, size, "%" PRIu64 " of %" PRId64 " bytes in %" PRId64 " keys",
                   bytes_used(state), context->total, count_keys(state));
}

const struct model model_quota = {
    .times = model_times,
    .step = quota_step,
    .aids = quota_aids,
    .describe = quota_describe,
};

/* --- bank ------------------------------------------------------------------------------------- */

/* The bank model. The words of the state are the balances, followed by the number of accounts. */

enum { BANK_ACCOUNTS = MODEL_KEYS };

static enum step bank_open(const struct model_context *context, const struct op *op,
                           struct model_state *next) {
    if (op->in.type != VALUE_LIST) {
        return STEP_NO;
    }
    for (unsigned i = 0; i < op->in.n; i++) {
        next->words[i] = (uint64_t)value_list_at(context->history, &op->in, i);
    }
    next->words[BANK_ACCOUNTS] = op->in.n;
    return STEP_CHANGE;
}

/* Whether both balances match the list. A missing list matches anything. */
static bool both_are(const struct model_context *context, const struct value *list, uint64_t from,
                     uint64_t to) {
    return list->type != VALUE_LIST ||
           (list->n == 2 && value_list_at(context->history, list, 0) == (int64_t)from &&
            value_list_at(context->history, list, 1) == (int64_t)to);
}

static enum step bank_transfer(const struct model_context *context, const struct op *op,
                               struct model_state *next) {
    uint64_t *from = &next->words[slot_of_key(context, op->key)];
    uint64_t *to = &next->words[slot_of_key(context, op->other)];
    *from -= (uint64_t)op->arg;
    *to += (uint64_t)op->arg;
    bool fits = both_are(context, &op->in, *from, *to) &&
                (is_unknown(op) || both_are(context, &op->out, *from, *to));
    return fits ? STEP_CHANGE : STEP_NO;
}

static enum step bank_read(const struct model_context *context, const struct op *op,
                           const struct model_state *state) {
    bool same = op->out.type == VALUE_LIST && op->out.n == state->words[BANK_ACCOUNTS];
    for (unsigned i = 0; same && i < op->out.n; i++) {
        same = value_list_at(context->history, &op->out, i) == (int64_t)state->words[i];
    }
    return same ? STEP_PURE : STEP_NO;
}

static enum step bank_step(const struct model_context *context, const struct op *op,
                           struct model_state *next) {
    switch (op->kind) {
    case OP_OPEN:
        return bank_open(context, op, next);
    case OP_TRANSFER:
        return bank_transfer(context, op, next);
    case OP_READ:
        return bank_read(context, op, next);
    default:
        return STEP_NO;
    }
}

static bool bank_aids(const struct model_context *context, const struct op *a, const struct op *b) {
    (void)context;
    return b->end > a->start && !op_kind_is_read(a->kind);
}

static void bank_describe(const struct model_context *context, const struct model_state *state,
                          char *text, size_t size) {
    size_t at = 0;
    (void)context;
    text[0] = '\0';
    for (unsigned i = 0; i < state->words[BANK_ACCOUNTS] && at < size; i++) {
        int n = snprintf(text + at, size - at, "%s%" PRId64, i > 0 ? " " : "",
                         (int64_t)state->words[i]);
        at += n > 0 ? (size_t)n : 0;
    }
}

const struct model model_bank = {
    .times = model_times,
    .step = bank_step,
    .aids = bank_aids,
    .describe = bank_describe,
};
