#include "bench/load/load.h"

#include <errno.h>
#include <math.h>
#include <sys/epoll.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/prng.h"
#include "bench/load/channel.h"
#include "bench/load/template.h"

enum { EVENTS = 256 };

/* A server that does not reply within this time has lost a request. */
static const uint64_t silence_max_ns = UINT64_C(20000000000);

struct connection {
    struct channel channel;
    struct buffer in;
    struct buffer out;
    uint64_t n_outstanding; /* outstanding replies */
    uint32_t n_sent;        /* requests since the connection was made */
    uint32_t n_completed;   /* those of them that precede the batch in flight */
    uint64_t started_ns;    /* start of the batch in flight */
    struct template_values values;
};

struct load {
    const struct load_options *options;
    struct load_figures *figures;
    struct connection *connections;
    struct connection **idle; /* a stack */
    uint32_t n_idle;
    uint32_t n_busy;
    struct prng prng;
    uint8_t *value;
    double next_batch_ns; /* with a rate, the scheduled start, relative to started_ns */
    uint64_t n_keys_used;
    uint64_t serial; /* starts at the time, so that it also grows from one run to the next */
    uint64_t started_ns;
    uint64_t last_reply_ns; /* time of the last reply */
    int epoll;
};

/* --- requests --------------------------------------------------------------------------------- */

/* Permutes the numbers below `n`. It repeats a bijection on the next power of two until the result
 * is below `n` (cycle walking). */
static uint64_t shuffled(uint64_t number, uint64_t n, uint64_t seed) {
    unsigned bits = 2;
    while (n > UINT64_C(1) << bits) {
        bits++;
    }
    do {
        for (unsigned round = 0; round < 3; round++) {
            number = (number * UINT64_C(0x9E3779B97F4A7C15) + seed) & ((UINT64_C(1) << bits) - 1);
            number ^= number >> (bits / 2);
        }
    } while (number >= n);
    return number;
}

static uint64_t next_number(struct load *load, const struct connection *connection) {
    const struct load_options *options = load->options;
    if (options->has_own_keys && options->keys != KEYS_NEW) {
        uint64_t first = (uint64_t)(connection - load->connections) * options->n_keys;
        return first + (options->keys == KEYS_EACH ? connection->n_sent
                                                   : prng_below(&load->prng, options->n_keys));
    }
    switch (load->options->keys) {
    case KEYS_ANY:
        return prng_below(&load->prng, load->options->n_keys);
    case KEYS_EACH:
        return shuffled(load->n_keys_used, load->options->n_keys, load->options->seed);
    case KEYS_NEW:
        break;
    }
    return prng_next(&load->prng);
}

/* A key is "key:" and twelve digits, as in redis-benchmark. New keys are sixteen hex digits. */
static void write_key(struct load *load, const struct connection *connection, char *key) {
    static const char name[KEY_SIZE] = "key:";
    bool is_new = load->options->keys == KEYS_NEW;
    uint64_t base = is_new ? 16 : 10;
    uint64_t number = next_number(load, connection);
    for (unsigned i = KEY_SIZE; i > 0; i--) {
        bool is_digit = is_new || i > 4;
        key[i - 1] = is_digit ? "0123456789abcdef"[number % base] : name[i - 1];
        number /= is_digit ? base : 1;
    }
    load->n_keys_used++;
}

static bool has_keys_left(const struct load *load) {
    const struct load_options *options = load->options;
    uint64_t n_keys = options->n_keys * (options->has_own_keys ? options->connections : 1);
    return load->n_keys_used < (options->keys == KEYS_EACH ? n_keys : options->n_requests);
}

static bool has_filled(const struct load_options *options, const struct connection *connection) {
    return options->has_own_keys && options->keys == KEYS_EACH &&
           connection->n_sent == options->n_keys;
}

static void put_request(struct load *load, struct connection *connection, bool is_get) {
    const struct load_options *options = load->options;
    char key[KEY_SIZE];
    write_key(load, connection, key);
    struct request request = {.token = options->token,
                              .is_get = is_get,
                              .key = key,
                              .value = slice_make(load->value, options->value_size),
                              .ttl_s = is_get ? 0 : options->ttl_s,
                              .number = connection->n_sent++};
    options->dialect->ask(&connection->out, &request);
}

static void put_command(struct load *load, struct connection *connection) {
    const struct load_options *options = load->options;
    unsigned turn = connection->n_sent % options->n_commands;
    if (turn == 0) {
        connection->values.key = next_number(load, connection);
        connection->values.member = prng_below(&load->prng, options->n_members);
        connection->values.random = prng_below(&load->prng, 1000000);
    }
    template_encode(&connection->out, options->commands[turn], &connection->values, &load->serial);
    connection->n_sent++;
    load->n_keys_used++;
}

static void put_batch(struct load *load, struct connection *connection) {
    const struct load_options *options = load->options;
    bool is_get = prng_below(&load->prng, 100) < options->read_percent;
    for (uint32_t i = 0;
         i < options->pipeline && has_keys_left(load) && !has_filled(options, connection); i++) {
        if (options->n_commands > 0) {
            put_command(load, connection);
        } else {
            put_request(load, connection, is_get);
        }
        load->figures->requests++;
        connection->n_outstanding++;
    }
    if (options->behind.size > 0 && !is_get) {
        buffer_append_slice(&connection->out, options->behind);
        connection->n_outstanding++;
    }
}

/* --- connections ------------------------------------------------------------------------------ */

static enum error_code send_all(struct connection *connection, struct error *error) {
    return channel_send(&connection->channel, &connection->out, error);
}

/* Sends the connection's output, and waits for `n_replies` replies in RESP. */
static enum error_code log_in(struct connection *connection, unsigned n_replies,
                              struct error *error) {
    uint64_t replies = 0;
    enum error_code code = send_all(connection, error);
    while (code == ERROR_NONE && replies < n_replies) {
        size_t used = 0;
        code = channel_receive(&connection->channel, &connection->in, error);
        if (code == ERROR_NONE) {
            code = dialect_redis.take(buffer_slice(&connection->in), &used, &replies, NULL, error);
        }
        buffer_consume(&connection->in, used);
    }
    return code;
}

static enum error_code connect_one(struct load *load, struct connection *connection,
                                   struct error *error) {
    const struct load_options *options = load->options;
    size_t number = (size_t)(connection - load->connections);
    enum error_code code =
        channel_open(&connection->channel, options->ports[number % options->n_ports],
                     options->has_tls, options->dialect->tls_protocol, error);
    unsigned n_replies = options->dialect->greet(&connection->out, options->token);
    if (options->n_logins > 0) {
        buffer_append_slice(&connection->out,
                            buffer_slice(&options->logins[number % options->n_logins]));
        n_replies++;
    }
    if (code == ERROR_NONE) {
        code = log_in(connection, n_replies, error);
    }
    if (code != ERROR_NONE) {
        return code;
    }
    struct epoll_event event = {.events = EPOLLIN, .data.ptr = connection};
    if (epoll_ctl(load->epoll, EPOLL_CTL_ADD, connection->channel.fd, &event) != 0) {
        return error_set_errno(error, errno, "epoll_ctl");
    }
    load->idle[load->n_idle++] = connection;
    return ERROR_NONE;
}

/* Reads the available replies. After the last one of its batch, the connection is idle. */
static enum error_code receive(struct load *load, struct connection *connection,
                               struct error *error) {
    struct buffer *in = &connection->in;
    if (channel_receive(&connection->channel, in, error) != ERROR_NONE) {
        return error->code;
    }

    size_t used;
    uint64_t answers = 0;
    if (load->options->dialect->take(buffer_slice(in), &used, &answers, &connection->out, error) !=
        ERROR_NONE) {
        return error->code;
    }
    buffer_consume(in, used);
    if (answers > connection->n_outstanding) {
        return error_set(error, ERROR_GENERIC, "the server answers more than it was asked");
    }
    connection->n_outstanding -= answers;
    if (answers > 0 && connection->n_outstanding == 0) {
        load->last_reply_ns = now_ns();
        histogram_add(&load->figures->batch_ns, load->last_reply_ns - connection->started_ns);
        longest_note(&load->figures->longest, connection->started_ns, load->last_reply_ns);
        if (load->last_reply_ns - load->started_ns <= load->options->duration_ns) {
            load->figures->requests_in_time += connection->n_sent - connection->n_completed;
        }
        connection->n_completed = connection->n_sent;
        load->n_busy--;
        if (!has_filled(load->options, connection)) {
            load->idle[load->n_idle++] = connection;
        }
    }
    return send_all(connection, error);
}

/* --- the main loop ---------------------------------------------------------------------------- */

/* Returns the scheduled start of the next batch. */
static uint64_t next_start_ns(const struct load *load) {
    return load->options->rate > 0 ? load->started_ns + (uint64_t)load->next_batch_ns : 0;
}

static void schedule_next(struct load *load) {
    const struct load_options *options = load->options;
    double gap_ns = options->rate > 0 ? options->pipeline * 1e9 / options->rate : 0;
    if (options->has_random_arrivals) {
        gap_ns *= -log((double)(1 + prng_below(&load->prng, UINT32_MAX)) / UINT32_MAX);
    }
    load->next_batch_ns += gap_ns;
}

static struct connection *take_idle(struct load *load) {
    uint64_t chosen = load->options->has_random_arrivals ? prng_below(&load->prng, load->n_idle)
                                                         : load->n_idle - 1;
    struct connection *connection = load->idle[chosen];
    load->idle[chosen] = load->idle[--load->n_idle];
    return connection;
}

static bool is_over(const struct load *load, uint64_t now) {
    return !has_keys_left(load) || now >= load->started_ns + load->options->duration_ns;
}

static enum error_code start_batches(struct load *load, struct error *error) {
    uint64_t now = now_ns();
    while (load->n_idle > 0 && next_start_ns(load) <= now && !is_over(load, now)) {
        struct connection *connection = take_idle(load);
        connection->started_ns = load->options->rate > 0 ? next_start_ns(load) : now;
        schedule_next(load);
        load->n_busy++;
        put_batch(load, connection);
        if (send_all(connection, error) != ERROR_NONE) {
            return error->code;
        }
    }
    return ERROR_NONE;
}

/* Waits for replies or, with a rate, until the next batch is due. */
static int wait_for_events(const struct load *load, struct epoll_event *events) {
    struct timespec timeout = {.tv_sec = 1};
    uint64_t now = now_ns();
    if (load->options->rate > 0 && load->n_idle > 0 && !is_over(load, now)) {
        uint64_t next = next_start_ns(load);
        uint64_t rest = next > now ? next - now : 0;
        timeout = (struct timespec){.tv_sec = (time_t)(rest / 1000000000),
                                    .tv_nsec = (long)(rest % 1000000000)};
    }
    return epoll_pwait2(load->epoll, events, EVENTS, &timeout, NULL);
}

static enum error_code run_connected(struct load *load, struct error *error) {
    struct epoll_event events[EVENTS];
    load->started_ns = load->last_reply_ns = now_ns();
    while (load->n_busy > 0 || !is_over(load, now_ns())) {
        if (start_batches(load, error) != ERROR_NONE) {
            return error->code;
        }
        int n = wait_for_events(load, events);
        for (int i = 0; i < n; i++) {
            if (receive(load, events[i].data.ptr, error) != ERROR_NONE) {
                return error->code;
            }
        }
        if (load->n_busy > 0 && now_ns() > load->last_reply_ns + silence_max_ns) {
            return error_set(error, ERROR_GENERIC, "the server stopped responding");
        }
    }
    load->figures->elapsed_ns = load->last_reply_ns - load->started_ns;
    return ERROR_NONE;
}

enum error_code load_run(const struct load_options *options, struct load_figures *figures,
                         struct error *error) {
    struct load load = {.options = options,
                        .figures = figures,
                        .serial = now_ns(),
                        .connections = mem_zalloc(options->connections, sizeof *load.connections),
                        .idle = mem_zalloc(options->connections, sizeof *load.idle),
                        .value = mem_alloc(options->value_size + 1),
                        .epoll = epoll_create1(EPOLL_CLOEXEC)};
    enum error_code code = ERROR_NONE;
    prng_seed(&load.prng, options->seed);
    memset(load.value, 'x', options->value_size);
    for (uint32_t i = 0; i < options->connections && code == ERROR_NONE; i++) {
        code = connect_one(&load, &load.connections[i], error);
    }
    if (code == ERROR_NONE) {
        code = run_connected(&load, error);
    }
    for (uint32_t i = 0; i < options->connections; i++) {
        channel_close(&load.connections[i].channel);
        buffer_free(&load.connections[i].in);
        buffer_free(&load.connections[i].out);
    }
    close(load.epoll);
    mem_free(load.value);
    mem_free(load.idle);
    mem_free(load.connections);
    return code;
}
