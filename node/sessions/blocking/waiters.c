/* Takes a blocking command through its probes and attempts to its reply. */
#include "node/sessions/blocking/waiters.h"

#include "base/mem.h"
#include "node/lsm/row/digest.h"
#include "node/machine/codec/incarnation.h"
#include "node/sessions/blocking/consumer.h"
#include "node/sessions/blocking/waiters_internal.h"
#include "node/sessions/observe/meters.h"
#include "node/sessions/state/memory.h"

/* An idle waiter probes at this interval to detect a partition, or a revocation that the feed has
 * missed. The times are rounded, so that the probes share their leadership checks. */
enum { RECHECK_MS = 5000, RECHECK_ROUNDING_MS = 250 };
/* A stopping node keeps its connections open for this long after a pop. Celery records a job over
 * another connection once it has received it, and loses the job if that fails. */
enum { FOLLOW_UP_MS = 500 };

static bool is_idempotent(const struct waiter *waiter) {
    return waiter->once.sequence != 0;
}

/* Returns a command with the attempt's project and token. */
static struct command command_of(const struct waiter *waiter, enum command_kind kind) {
    return (struct command){.kind = kind,
                            .project = command_view(buffer_slice(&waiter->attempt)).project,
                            .token = waiter->token};
}

/* ---- joining and leaving ---- */

static void join_queues(struct waiter *waiter, const struct slice *args) {
    const struct blocking *blocking = &waiter->blocking;
    struct command probe = command_of(waiter, blocking->probe);
    struct buffer encoded = {0};
    probe.token = 0;
    waiter->memory = sizeof *waiter + waiter->attempt.capacity;
    for (unsigned i = 0; i < blocking->n_keys; i++) {
        const struct slice probe_args[] = {
            args[blocking->keys.first + i * blocking->keys.step],
            args[blocking->details.first + i * blocking->details.step]};
        struct wait_entry *entry = &waiter->entries[waiter->n_entries++];
        encoded.size = 0;
        command_encode(&encoded, &probe, probe_args, command_rules[probe.kind].n_letters);
        entry->waiter = waiter;
        waiter->memory += sizeof *entry + wait_queue_join(entry, buffer_slice(&encoded));
    }
    buffer_free(&encoded);
    waiter->project_key = waiter->session->usage.project_key;
    session_memory_charge(waiter->session, waiter->project_key, MEMORY_SUBSCRIPTIONS,
                          (int64_t)waiter->memory);
}

static void detach(struct waiter *waiter) {
    if (waiter->session == NULL) {
        return;
    }
    for (unsigned i = 0; i < waiter->n_entries; i++) {
        wait_queue_leave(&waiter->entries[i]);
    }
    list_remove(&waiter->ready);
    timers_stop(&waiter->waiters->timers, &waiter->timer);
    waiter->waiters->n_blocked -= waiter->is_blocked;
    meter_count_blocked(waiter->session->usage.meter, -(int)waiter->is_blocked);
    session_memory_charge(waiter->session, waiter->project_key, MEMORY_SUBSCRIPTIONS,
                          -(int64_t)waiter->memory);
    waiter->session->waiter = NULL;
    waiter->session = NULL;
}

/* The reply has just been moved to the output, unless the session is ending. */
static void release(struct call_step *step) {
    struct waiter *waiter = (struct waiter *)step;
    if (waiter->recipient != NULL && waiter->recipient->consumer != NULL) {
        consumer_on_reply(waiter->recipient);
    }
    detach(waiter);
    buffer_free(&waiter->attempt);
}

/* ---- preparing operations ---- */

/* Completes a step whose command has been encoded. */
static void begin(struct waiter *waiter, enum waiter_state state) {
    struct call_step *step = &waiter->step;
    waiter->state = state;
    step->shard = session_shard(waiter->session);
    step->is_write = command_is_write(command_view(buffer_slice(&step->command)).kind);
    step->returns_values = step->is_write;
}

static void encode_probe(struct wait_entry *entry, struct buffer *out) {
    struct waiter *waiter = entry->waiter;
    struct command probe = command_view(wait_queue_begin_probe(entry, &waiter->step.needs_feed));
    struct reader reader = reader_make(probe.args);
    struct slice args[2] = {{0}};
    for (unsigned i = 0; i < probe.n_args; i++) {
        args[i] = command_next_arg(&reader);
    }
    probe.token = waiter->token;
    command_encode(out, &probe, args, probe.n_args);
}

/* One read-only transaction probes all keys. */
static void prepare_probe(struct waiter *waiter) {
    const struct command transaction = command_of(waiter, COMMAND_READ_TRANSACTION);
    struct slice *args = mem_alloc((1 + waiter->n_entries) * sizeof *args);
    struct buffer probes = {0};
    args[0] = SLICE_U64(0);
    for (unsigned i = 0; i < waiter->n_entries; i++) {
        size_t start = probes.size;
        encode_probe(&waiter->entries[i], &probes);
        args[1 + i].size = probes.size - start;
    }
    for (size_t i = 1, offset = 0; i <= waiter->n_entries; offset += args[i++].size) {
        args[i].data = probes.data + offset;
    }
    command_encode(&waiter->step.command, &transaction, args, 1 + waiter->n_entries);
    buffer_free(&probes);
    mem_free(args);
    waiter->must_probe = false;
    begin(waiter, WAITER_PROBING);
}

static void prepare_attempt(struct waiter *waiter) {
    if (is_idempotent(waiter)) {
        const struct once_prefix *prefix = &waiter->once;
        const struct slice args[] = {slice_make(prefix->id, sizeof prefix->id),
                                     SLICE_U64(prefix->sequence), SLICE_U64(prefix->low),
                                     buffer_slice(&waiter->attempt)};
        struct command once = command_of(waiter, COMMAND_ONCE);
        once.flags = waiter->is_last_attempt ? 0 : COMMAND_FLAG_TENTATIVE;
        command_encode(&waiter->step.command, &once, args, 4);
    } else if (waiter_can_undo(waiter) && session_access_may_write(&waiter->session->access)) {
        const struct command pop = command_view(buffer_slice(&waiter->attempt));
        consumer_begin_pop(waiter->session, &pop, waiter->blocking.with_receipt,
                           &waiter->step.command);
        waiter->has_receipt = true;
    } else {
        buffer_assign(&waiter->step.command, buffer_slice(&waiter->attempt));
    }
    for (unsigned i = 0; i < waiter->n_entries; i++) {
        waiter->entries[i].changes = wait_queue_changes(waiter->entries[i].queue);
    }
    waiter->must_attempt = false;
    begin(waiter, WAITER_ATTEMPTING);
}

/* A retry under ONCE may have a stored result, and a read-only token must be refused. Only an
 * attempt reveals either. */
static void prepare_first(struct waiter *waiter, bool is_write) {
    bool attempts =
        is_idempotent(waiter) || (is_write && !session_access_may_write(&waiter->session->access));
    for (unsigned i = 0; i < waiter->n_entries && !attempts && !waiter_is_paused(waiter); i++) {
        attempts = wait_queue_grant(&waiter->entries[i]);
    }
    if (attempts) {
        prepare_attempt(waiter);
    } else {
        prepare_probe(waiter);
    }
}

/* ---- results ---- */

/* Returns false if the result is malformed. */
static bool take_arguments(struct waiter *waiter, const struct result *result) {
    struct buffer unresolved = waiter->attempt;
    const struct command attempt = command_view(buffer_slice(&unresolved));
    struct reader reader = reader_make(buffer_slice(&result->data));
    struct slice *args = mem_zalloc(attempt.n_args, sizeof *args);
    bool is_valid = result->kind == RESULT_ARRAY && reader_u32(&reader) == attempt.n_args;
    for (unsigned i = 0; i < attempt.n_args && is_valid; i++) {
        is_valid = reader_u8(&reader) == RESULT_TAG_BULK;
        args[i] = reader_bytes(&reader);
    }
    if (is_valid) {
        waiter->attempt = (struct buffer){0};
        command_encode(&waiter->attempt, &attempt, args, attempt.n_args);
        buffer_free(&unresolved);
        join_queues(waiter, args);
        prepare_first(waiter, command_is_write(attempt.kind));
    }
    mem_free(args);
    return is_valid;
}

/* Returns false if the result is malformed. */
static bool take_probes(struct waiter *waiter, const struct result *result) {
    struct reader reader = reader_make(buffer_slice(&result->data));
    if (result->kind != RESULT_RESULTS || reader_u32(&reader) != waiter->n_entries) {
        return false;
    }
    for (unsigned i = 0; i < waiter->n_entries; i++) {
        const struct result_view probe = result_next(&reader);
        if (probe.kind == RESULT_ERROR && !waiter->is_blocked) {
            waiter->must_attempt = true; /* The attempt reports the error. */
        }
        wait_queue_end_probe(&waiter->entries[i], probe.kind == RESULT_INTEGER ? probe.integer : 0);
    }
    return true;
}

static void mark_blocked(struct waiter *waiter) {
    waiter->waiters->n_blocked += !waiter->is_blocked;
    meter_count_blocked(waiter->session->usage.meter, !waiter->is_blocked);
    waiter->is_blocked = true;
}

static void suspend(struct waiter *waiter) {
    waiter->state = WAITER_IDLE;
    waiter->step.suspends = true;
    waiter_schedule(waiter);
}

static void end_receipt(struct waiter *waiter, const struct result *result) {
    waiter->has_receipt = false;
    if (result->kind == RESULT_ERROR || result_is_empty(result) || waiter_has_lost_client(waiter)) {
        consumer_discard_pop(waiter->session, result);
    } else {
        consumer_deliver_pop(waiter->session);
        waiter->recipient = waiter->session;
    }
}

/* Other receipts are normally confirmed within seconds, so the client need not see the error. */
static bool retry_if_receipts_are_full(struct waiter *waiter, const struct result *result) {
    enum { RETRY_MS = 250, RETRIES_MAX = 40 };
    if (result->kind != RESULT_ERROR || result->integer != REFUSAL_RECEIPTS_FULL ||
        ++waiter->n_refused > RETRIES_MAX) {
        return false;
    }
    waiter->retry_ms = session_host_now_ms(waiter->waiters->host) + RETRY_MS;
    waiter->must_attempt = true;
    mark_blocked(waiter);
    suspend(waiter);
    return true;
}

static void on_attempted(struct waiter *waiter, const struct result *result) {
    waiter->n_refused = 0;
    waiter->has_stored_timeout = is_idempotent(waiter) && result_is_empty(result);
    if (result_is_empty(result) || (is_idempotent(waiter) && result->kind == RESULT_OK)) {
        for (unsigned i = 0; i < waiter->n_entries; i++) {
            wait_queue_on_empty(&waiter->entries[i]);
        }
        mark_blocked(waiter);
        suspend(waiter);
    } else if (waiter_can_undo(waiter) && waiter_has_lost_client(waiter)) {
        suspend(waiter);
    } else {
        if (waiter_can_undo(waiter)) {
            waiter->waiters->follow_up_until_ms =
                session_host_now_ms(waiter->waiters->host) + FOLLOW_UP_MS;
        }
        detach(waiter);
    }
}

/* Under ONCE, the reply must be the stored error, which a retry would get. */
static bool has_lost_stream(const struct waiter *waiter, enum error_code code) {
    return (code == ERROR_NOGROUP || code == ERROR_WRONGTYPE) && waiter->is_blocked &&
           !is_idempotent(waiter) && waiter->grant != NULL &&
           wait_queue_is_stream_gone(waiter->grant);
}

static bool on_done(struct call_step *step, struct session *session, const struct result *result,
                    struct buffer *out) {
    struct waiter *waiter = (struct waiter *)step;
    (void)session;
    step->needs_feed = false;
    waiter->first_index = waiter->first_index != 0 ? waiter->first_index : step->seen_index;
    if (waiter->has_receipt) {
        end_receipt(waiter, result);
    }
    if (retry_if_receipts_are_full(waiter, result)) {
        return false;
    }
    if (result->kind == RESULT_ERROR) {
        if (has_lost_stream(waiter, result->code)) {
            resp_write_error(out, "UNBLOCKED", "the stream key no longer exists");
        }
        detach(waiter);
    } else if (waiter->state == WAITER_ATTEMPTING) {
        on_attempted(waiter, result);
    } else if (waiter->state == WAITER_PROBING && take_probes(waiter, result)) {
        suspend(waiter);
    } else if (waiter->state == WAITER_RESOLVING && take_arguments(waiter, result)) {
        step->again = true;
    } else {
        resp_write_error(out, "ERR", "internal error: the leader returned a malformed result");
        detach(waiter);
    }
    return out->size > 0;
}

static void on_abandoned(struct call_step *step) {
    detach((struct waiter *)step);
}

/* ---- idle waiters ---- */

static bool has_lost_project(const struct waiter *waiter) {
    return !incarnation_includes(waiter->deleted_index, waiter->first_index);
}

/* A closing RESP connection gets no reply, so that its client repeats the command elsewhere. */
static void end_empty(struct waiter *waiter) {
    struct session *session = waiter->session;
    struct buffer reply = {0};
    if (has_lost_project(waiter)) {
        resp_write_error(&reply, "NOPROJECT",
                         "the project was deleted while the command was waiting");
    } else if (waiter->fails_at_deadline) {
        resp_write_error(&reply, "UNBLOCKED", "client unblocked via CLIENT UNBLOCK");
    } else if (session->is_http && waiter_is_paused(waiter)) {
        resp_write_error(&reply, "NOLEADER", "this node is shutting down");
    } else if (!session->closing || session->is_http) {
        resp_write_null_array(&reply, session->version);
    }
    detach(waiter);
    session_end_step(session, &reply);
}

static void schedule_recheck(struct waiter *waiter, uint64_t now_ms) {
    waiter->recheck_ms = now_ms - now_ms % RECHECK_ROUNDING_MS + RECHECK_MS;
}

/* Under ONCE, a change may be the pop of an earlier try that is still waiting on another node. An
 * attempt then fetches its stored result. */
static void recheck(struct waiter *waiter, uint64_t now_ms) {
    schedule_recheck(waiter, now_ms);
    waiter->must_probe = true;
    for (unsigned i = 0; i < waiter->n_entries && is_idempotent(waiter); i++) {
        const struct wait_entry *entry = &waiter->entries[i];
        waiter->must_attempt |= entry->changes != wait_queue_changes(entry->queue);
    }
}

/* The client waits until its connection is closed, even beyond its timeout, because the key may not
 * be empty. Another waiter takes over its reserved element, or its turn to probe. */
static void hold_until_closed(struct waiter *waiter) {
    bool has_turn = waiter->grant != NULL || waiter->must_probe;
    mark_blocked(waiter);
    for (unsigned i = 0; i < waiter->n_entries && has_turn; i++) {
        wait_queue_on_empty(&waiter->entries[i]);
    }
}

/* Under ONCE, the last attempt stores the timeout, so that no other try can pop after it. */
static void advance(struct waiter *waiter, uint64_t now_ms) {
    ASSERT(waiter->session != NULL); /* detach() removes a waiter from the ready list. */
    if (waiter_is_paused(waiter) && !waiter->session->closing) {
        hold_until_closed(waiter);
        return;
    }
    if (now_ms >= waiter->recheck_ms) {
        recheck(waiter, now_ms);
    }
    bool is_late = now_ms >= waiter->deadline_ms;
    bool attempts =
        waiter->grant != NULL || waiter->must_attempt || (is_late && is_idempotent(waiter));
    if (waiter->session->closing || waiter->is_last_attempt || waiter->has_stored_timeout ||
        has_lost_project(waiter) || (is_late && !attempts)) {
        end_empty(waiter);
    } else if (now_ms < waiter->retry_ms && !is_late) {
        timers_start(&waiter->waiters->timers, &waiter->timer, waiter->retry_ms);
    } else if (attempts) {
        waiter->is_last_attempt = is_late;
        prepare_attempt(waiter);
        session_continue_step(waiter->session);
    } else if (waiter->must_probe) {
        mark_blocked(waiter);
        prepare_probe(waiter);
        session_continue_step(waiter->session);
    } else {
        mark_blocked(waiter);
        timers_start(&waiter->waiters->timers, &waiter->timer,
                     waiter->deadline_ms < waiter->recheck_ms ? waiter->deadline_ms
                                                              : waiter->recheck_ms);
    }
}

static void on_timer(struct timer *timer) {
    waiter_schedule(LIST_ENTRY(timer, struct waiter, timer));
}

/* ---- the interface ---- */

static struct waiter *waiter_new(struct session *session, const struct blocking *blocking) {
    struct waiter *waiter =
        mem_zalloc(1, sizeof *waiter + blocking->n_keys * sizeof waiter->entries[0]);
    uint64_t now_ms = session_host_now_ms(session->host);
    waiter->step = (struct call_step){
        .done = on_done, .release = release, .on_abandoned = on_abandoned, .blocks = true};
    waiter->waiters = session->host->waiters;
    waiter->session = session;
    waiter->blocking = *blocking;
    waiter->timer.fire = on_timer;
    /* The clock is rounded down, so the extra millisecond prevents an early timeout. */
    bool is_endless = blocking->timeout_ms == 0 || blocking->timeout_ms > INT64_MAX;
    waiter->deadline_ms = is_endless ? UINT64_MAX : now_ms + blocking->timeout_ms + 1;
    schedule_recheck(waiter, now_ms);
    list_init(&waiter->ready);
    return waiter;
}

void waiter_start(struct call *call, const struct command *attempt, const struct slice *args,
                  unsigned n_args, const struct blocking *blocking) {
    struct session *session = call->session;
    ASSERT(session->waiter == NULL && command_rules[blocking->probe].n_letters <= 2);
    if (session->parent != NULL) { /* A receipt needs the acknowledgments of its own socket. */
        call_error(call, ERROR_GENERIC, "a command cannot block on a multiplexed connection");
        return;
    }
    consumer_open(session);
    struct waiter *waiter = waiter_new(session, blocking);
    const struct command complete = call_with_project_and_token(session, attempt);
    command_encode(&waiter->attempt, &complete, args, n_args);
    waiter->token = complete.token;
    if (call->once != NULL) {
        waiter->once = *call->once;
    }
    if (blocking->resolve != 0) {
        const struct command resolve = command_of(waiter, blocking->resolve);
        command_encode(&waiter->step.command, &resolve, args, n_args);
        begin(waiter, WAITER_RESOLVING);
    } else {
        join_queues(waiter, args);
        prepare_first(waiter, command_is_write(attempt->kind));
    }
    session->waiter = waiter;
    session->closing |= session->input.has_ended;
    call_submit_step(call, &waiter->step);
}

void waiter_on_closing(struct session *session) {
    if (session->waiter != NULL) {
        session->closing = true;
        waiter_schedule(session->waiter);
    }
}

bool waiter_unblock(struct session *session, bool with_error) {
    struct waiter *waiter = session->waiter;
    if (waiter == NULL || waiter->deadline_ms == 0) {
        return false;
    }
    waiter->deadline_ms = 0;
    waiter->fails_at_deadline = with_error;
    waiter_schedule(waiter);
    return true;
}

struct waiters *waiters_new(struct session_host *host, uint64_t seed) {
    struct waiters *waiters = mem_alloc(sizeof *waiters);
    *waiters =
        (struct waiters){.host = host,
                         .seed = seed,
                         .settlements = {.host = host, .timers = &waiters->timers, .seed = seed},
                         .process = digest_bytes(seed, slice_of("receipts"))};
    list_init(&waiters->pending);
    list_init(&waiters->ready);
    return waiters;
}

void waiters_free(struct waiters *waiters) {
    if (waiters != NULL) {
        settlements_free(&waiters->settlements);
        wait_queues_free(waiters);
        timers_free(&waiters->timers);
        mem_free(waiters);
    }
}

static bool has_work(const struct waiters *waiters) {
    return !list_empty(&waiters->pending) || !list_empty(&waiters->ready);
}

uint64_t waiters_run(struct waiters *waiters) {
    if (waiters->timers.count == 0 && !has_work(waiters)) {
        return UINT64_MAX;
    }
    uint64_t now_ms = session_host_now_ms(waiters->host);
    timers_fire(&waiters->timers, now_ms);
    while (has_work(waiters)) {
        wait_queues_serve(waiters);
        LIST_DRAIN(struct waiter, waiter, &waiters->ready, ready) {
            list_remove(&waiter->ready);
            if (waiter->state == WAITER_IDLE) {
                advance(waiter, now_ms);
            }
        }
    }
    return timers_next_ms(&waiters->timers);
}

unsigned waiters_count(const struct waiters *waiters) {
    return waiters->n_blocked;
}

static bool has_pop_in_flight(const struct waiters *waiters) {
    LIST_EACH(const struct session, session, &waiters->host->sessions, link) {
        if (session->waiter != NULL && session->waiter->state == WAITER_ATTEMPTING &&
            waiter_can_undo(session->waiter)) {
            return true;
        }
    }
    return false;
}

bool waiters_prepare_stop(struct waiters *waiters, bool is_late) {
    waiters->is_stopping = true;
    return (is_late || !has_pop_in_flight(waiters)) &&
           session_host_now_ms(waiters->host) >= waiters->follow_up_until_ms;
}

bool waiters_hold_elements(const struct waiters *waiters) {
    return settlements_delay_stop(&waiters->settlements);
}
