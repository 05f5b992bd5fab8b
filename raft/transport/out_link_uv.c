/* Outgoing links: resolves the peer's name, connects, performs the handshake, and sends queued
 * messages in batches. */
#include "base/assert.h"
#include "base/mem.h"
#include "raft/transport/peers_internal.h"

static void on_deadline(uv_timer_t *timer);
static void send_hello(struct out_link *link);

static void on_handle_closed(uv_handle_t *handle) {
    struct out_link *link = handle->data;
    ASSERT(link->n_pending > 0);
    if (--link->n_pending > 0) {
        return;
    }
    struct peers *peers = link->peer->peers;
    peer_queues_free(link->queues);
    tls_stream_free(link->tls);
    buffer_free(&link->ciphertext);
    mem_free(link);
    peers_release(peers);
}

void out_link_abort(struct out_link *link) {
    ASSERT(link->state != OUT_CLOSED);
    if (link->lookup != NULL) {
        lookup_cancel(link->lookup);
        link->lookup = NULL;
    }
    link->state = OUT_CLOSED;
    link->peer->out = NULL;
    if (!link->resets_on_close || uv_tcp_close_reset(&link->tcp, on_handle_closed) != 0) {
        uv_close((uv_handle_t *)&link->tcp, on_handle_closed);
    }
    uv_close((uv_handle_t *)&link->deadline, on_handle_closed);
}

static void on_retry(uv_timer_t *timer) {
    out_link_dial(LIST_ENTRY(timer, struct peer, retry));
}

/* The delay doubles with each failure, up to the maximum. Jitter subtracts up to half, so that
 * nodes do not all reconnect at the same time. */
static void schedule_retry(struct peer *peer) {
    struct peers *peers = peer->peers;
    uint64_t pause_ms = peers->options.reconnect_min_ms;
    for (unsigned i = 1; i < peer->failures && pause_ms < peers->options.reconnect_max_ms; i++) {
        pause_ms *= 2;
    }
    if (pause_ms > peers->options.reconnect_max_ms) {
        pause_ms = peers->options.reconnect_max_ms;
    }
    pause_ms -= prng_below(&peers->prng, pause_ms / 2 + 1);
    uv_timer_start(&peer->retry, on_retry, pause_ms, 0);
}

void out_link_dial_now(struct peer *peer) {
    if (peer->out == NULL && !peer->peers->closing) {
        uv_timer_start(&peer->retry, on_retry, 0, 0);
    }
}

/* Closes the link and schedules the next dial. `gone` means that the peer's process appears to have
 * exited. */
static void out_link_end(struct out_link *link, bool gone) {
    struct peer *peer = link->peer;
    struct peers *peers = peer->peers;
    const struct peers_callbacks *callbacks = &peers->options.callbacks;
    bool was_up = link->state == OUT_UP;
    if (link->state == OUT_HANDSHAKE) {
        /* If TLS is optional here, the peer may either lack it or require it, so alternate between
         * the two. */
        peer->dials_plain = link->tls != NULL && !peers->options.tls_required &&
                            tls_stream_state(link->tls) != TLS_STREAM_UP;
    }
    out_link_abort(link);
    peer->failures++;
    schedule_retry(peer);
    if (was_up && callbacks->on_link_out != NULL) {
        callbacks->on_link_out(callbacks->data, peer->address.id, false, link->epoch);
    }
    if (gone && !peers->closing && callbacks->on_gone != NULL) {
        callbacks->on_gone(callbacks->data, peer->address.id);
    }
}

void out_link_reset(struct out_link *link) {
    link->resets_on_close = true;
    out_link_end(link, false);
}

/* Closes the link after a failed dial. Logs the error only if it differs from the previous one. */
static void dial_failed(struct out_link *link, const char *what, int status) {
    struct peer *peer = link->peer;
    if (peer->last_logged_error != status) {
        peer->last_logged_error = status;
        peers_log(peer->peers, PEERS_LOG_WARNING, "node %llu at %s port %u: %s: %s; trying again",
                  (unsigned long long)peer->address.id, peer->address.host,
                  (unsigned)peer->address.port, what, uv_strerror(status));
    }
    out_link_end(link, status == UV_ECONNREFUSED);
}

/* A lookup that is abandoned would only be repeated, and would be just as slow. The resolver has
 * its own timeouts, so the link keeps waiting. */
static void on_slow_lookup(uv_timer_t *timer) {
    struct peer *peer = ((struct out_link *)timer->data)->peer;
    peers_log_limited(peer->peers,
                      "node %llu at %s: the DNS lookup is slow; check the name servers",
                      (unsigned long long)peer->address.id, peer->address.host);
}

static void on_deadline(uv_timer_t *timer) {
    dial_failed(timer->data, "the handshake timed out", UV_ETIMEDOUT);
}

/* ---- handshake ---- */

/* Closes the link because the peer's reply or identity is unacceptable. */
static void reject(struct out_link *link, const struct error *error) {
    struct peer *peer = link->peer;
    peers_log_limited(peer->peers, "node %llu at %s port %u: connection closed: %s",
                      (unsigned long long)peer->address.id, peer->address.host,
                      (unsigned)peer->address.port, error->message);
    out_link_end(link, false);
}

static enum error_code check_welcome(struct out_link *link, const struct wire_handshake *welcome,
                                     struct error *error) {
    struct peers *peers = link->peer->peers;
    uint64_t node = link->peer->address.id;
    if (welcome->kind != WIRE_WELCOME) {
        return error_set(error, ERROR_CORRUPT,
                         "invalid peer handshake: expected WELCOME or REFUSED, got message type %d",
                         (int)welcome->kind);
    }
    if (strcmp(welcome->cluster, peers->options.cluster) != 0) {
        return error_set(error, ERROR_MISMATCH,
                         "the peer belongs to cluster '%s', but this node belongs to '%s'",
                         welcome->cluster, peers->options.cluster);
    }
    if (welcome->from != node) {
        return error_set(error, ERROR_MISMATCH,
                         "node %llu answered instead of the expected node; check the peer "
                         "addresses in the configuration",
                         (unsigned long long)welcome->from);
    }
    return peers_check(peers, welcome, false, error) ? ERROR_NONE : ERROR_MISMATCH;
}

static void on_handshake_refused(struct out_link *link, const struct wire_handshake *answer) {
    struct peer *peer = link->peer;
    const struct peers_callbacks *callbacks = &peer->peers->options.callbacks;
    out_link_end(link, false);
    peer->has_answered = true;
    if (callbacks->on_refused != NULL) {
        callbacks->on_refused(callbacks->data, peer->address.id, answer->reason);
    }
}

static void on_established(struct out_link *link) {
    struct peer *peer = link->peer;
    const struct peers_callbacks *callbacks = &peer->peers->options.callbacks;
    uv_timer_stop(&link->deadline);
    link->state = OUT_UP;
    link->peer->has_answered = true;
    link->queues = peer_queues_new(peer->peers->options.queue_bytes);
    peer->failures = 0;
    peer->last_logged_error = 0;
    if (callbacks->on_link_out != NULL) {
        callbacks->on_link_out(callbacks->data, peer->address.id, true, link->epoch);
    }
}

static void on_handshake_data(struct out_link *link, struct slice input) {
    struct wire_handshake answer;
    struct error error = {0};
    enum wire_status status =
        wire_handshake_decode(&link->handshake_decoder, &input, &answer, &error);
    if (status == WIRE_MORE) {
        return;
    }
    if (status == WIRE_FOUND && answer.kind == WIRE_REFUSED) {
        on_handshake_refused(link, &answer);
        return;
    }
    if (status == WIRE_FOUND && input.size > 0) {
        error_set(&error, ERROR_CORRUPT, "unexpected bytes after the handshake");
        status = WIRE_BROKEN;
    }
    if (status == WIRE_BROKEN || check_welcome(link, &answer, &error) != ERROR_NONE) {
        if (link->state != OUT_CLOSED) {
            reject(link, &error);
        }
        return;
    }
    if (link->state != OUT_CLOSED) {
        link->revision = answer.revision;
        on_established(link);
    }
}

/* ---- reading: the handshake reply, and then only EOF ---- */

static void on_alloc(uv_handle_t *handle, size_t suggested, uv_buf_t *buffer) {
    (void)suggested;
    struct out_link *link = handle->data;
    peers_provide_read_buffer(link->peer->peers, buffer);
}

static bool is_closed_by_peer(long status) {
    return status == UV_EOF || status == UV_ECONNRESET || status == UV_EPIPE;
}

static void on_plain(struct out_link *link, struct slice input) {
    if (link->state == OUT_HANDSHAKE) {
        on_handshake_data(link, input);
        return;
    }
    struct error error;
    error_set(&error, ERROR_CORRUPT, "received unexpected data on a send-only peer connection");
    reject(link, &error);
}

/* Verifies the peer's certificate and sends HELLO. Returns false if it closed the link. */
static bool verify_and_send_hello(struct out_link *link) {
    struct error error;
    struct peer *peer = link->peer;
    if (link_tls_check(peer->peers, link->tls, peer->address.id, &error) != ERROR_NONE) {
        reject(link, &error);
        return false;
    }
    send_hello(link);
    return true;
}

static void on_encrypted(struct out_link *link, struct slice input) {
    uint8_t plain[TLS_RECORD_SIZE];
    bool was_in_handshake = tls_stream_state(link->tls) == TLS_STREAM_HANDSHAKING;
    tls_stream_feed(link->tls, input);
    enum tls_stream_state state = tls_stream_handshake(link->tls);
    link_tls_send(link->tls, &link->tcp);
    if (was_in_handshake && state == TLS_STREAM_UP && !verify_and_send_hello(link)) {
        return;
    }
    while (state != TLS_STREAM_HANDSHAKING && link->state != OUT_CLOSED) {
        size_t size = tls_stream_read(link->tls, plain, sizeof plain);
        if (size == 0) {
            break;
        }
        on_plain(link, slice_make(plain, size));
    }
    if (link->state == OUT_CLOSED) {
        return;
    }
    link_tls_send(link->tls, &link->tcp);
    state = tls_stream_state(link->tls);
    if (state == TLS_STREAM_BROKEN) {
        struct error error;
        error_set(&error, ERROR_MISMATCH, "TLS: %s", tls_stream_error(link->tls));
        reject(link, &error);
    } else if (state == TLS_STREAM_ENDED) {
        out_link_end(link, true);
    }
}

static void on_read(uv_stream_t *stream, ssize_t n, const uv_buf_t *buffer) {
    struct out_link *link = stream->data;
    if (n == 0 || link->state == OUT_CLOSED) {
        return;
    }
    if (n < 0 && link->state == OUT_UP) {
        out_link_end(link, is_closed_by_peer(n));
    } else if (n < 0) {
        dial_failed(link, "connection ended during the handshake", (int)n);
    } else if (link->tls != NULL) {
        on_encrypted(link, slice_make(buffer->base, (size_t)n));
    } else {
        on_plain(link, slice_make(buffer->base, (size_t)n));
    }
}

/* ---- writing ---- */

static void on_written(uv_write_t *write, int status) {
    struct out_link *link = write->data;
    link->writing = false;
    if (link->state == OUT_CLOSED) {
        return;
    }
    if (status < 0 && link->state == OUT_UP) {
        out_link_end(link, is_closed_by_peer(status));
        return;
    }
    if (status < 0) {
        dial_failed(link, "cannot send the handshake", status);
        return;
    }
    if (link->batching) {
        link->batching = false;
        peer_queues_release(link->queues);
    }
    if (link->state == OUT_UP) {
        out_link_flush(link);
    }
}

static void start_write(struct out_link *link, const uv_buf_t *buffers, unsigned n) {
    link->writing = true;
    link->write.data = link;
    int status = uv_write(&link->write, (uv_stream_t *)&link->tcp, buffers, n, on_written);
    if (status < 0) {
        /* Close the link from the timer, because callbacks must not run inside peers_flush(). */
        uv_timer_start(&link->deadline, on_deadline, 0, 0);
    }
}

/* Returns true if the batch was written immediately. Otherwise writes the rest asynchronously and
 * returns false. */
static bool write_batch(struct out_link *link, const struct slice *pieces, unsigned n,
                        bool may_finish_now) {
    ASSERT(n > 0 && n <= PEER_QUEUES_PIECES_MAX);
    uv_buf_t buffers[PEER_QUEUES_PIECES_MAX];
    for (unsigned i = 0; i < n; i++) {
        buffers[i] = uv_buf_init((char *)pieces[i].data, (unsigned)pieces[i].size);
    }
    int written = 0;
    if (may_finish_now) {
        written = uv_try_write((uv_stream_t *)&link->tcp, buffers, n);
    }
    /* Errors other than EAGAIN come back through the callback of uv_write. */
    size_t skip = written > 0 ? (size_t)written : 0;
    unsigned first = 0;
    while (first < n && skip >= buffers[first].len) {
        skip -= buffers[first].len;
        first++;
    }
    if (first == n) {
        return true;
    }
    buffers[first].base += skip;
    buffers[first].len -= skip;
    link->batching = true;
    start_write(link, buffers + first, n - first);
    return false;
}

/* Like write_batch(), with TLS. Encryption copies the pieces, so the caller can always release the
 * batch. */
static void write_encrypted(struct out_link *link, const struct slice *pieces, unsigned n,
                            bool may_finish_now) {
    ASSERT(!link->writing);
    link->ciphertext.size = 0;
    for (unsigned i = 0; i < n; i++) {
        if (!tls_stream_write(link->tls, pieces[i])) {
            /* Close the link from the timer; see start_write(). */
            link->writing = true;
            uv_timer_start(&link->deadline, on_deadline, 0, 0);
            return;
        }
    }
    link_tls_take(link->tls, &link->ciphertext);
    uv_buf_t buffer = uv_buf_init((char *)link->ciphertext.data, (unsigned)link->ciphertext.size);
    int written = 0;
    if (may_finish_now) {
        written = uv_try_write((uv_stream_t *)&link->tcp, &buffer, 1);
    }
    size_t skip = written > 0 ? (size_t)written : 0;
    buffer.base += skip;
    buffer.len -= skip;
    if (buffer.len > 0) {
        start_write(link, &buffer, 1);
    }
}

void out_link_flush(struct out_link *link) {
    ASSERT(link->state == OUT_UP);
    for (unsigned round = 1; !link->writing; round++) {
        const struct slice *pieces;
        unsigned n = peer_queues_compose(link->queues, &pieces);
        if (n == 0) {
            return;
        }
        if (link->tls != NULL) {
            write_encrypted(link, pieces, n, round < PEERS_TRY_WRITES_MAX);
            peer_queues_release(link->queues);
            continue;
        }
        if (write_batch(link, pieces, n, round < PEERS_TRY_WRITES_MAX)) {
            peer_queues_release(link->queues);
        }
    }
}

/* ---- dialing ---- */

static void send_hello(struct out_link *link) {
    struct wire_handshake hello = {
        .kind = WIRE_HELLO, .epoch = link->epoch, .to = link->peer->address.id};
    peers_fill_identity(link->peer->peers, &hello);
    size_t size = wire_handshake_encode(&hello, link->hello);
    if (link->tls != NULL) {
        (void)tls_stream_write(link->tls, slice_make(link->hello, size));
        link_tls_send(link->tls, &link->tcp);
        return;
    }
    uv_buf_t buffer = uv_buf_init((char *)link->hello, (unsigned)size);
    start_write(link, &buffer, 1);
}

static void on_connected(uv_connect_t *connect, int status) {
    struct out_link *link = connect->data;
    if (link->state == OUT_CLOSED) {
        return;
    }
    if (status < 0) {
        dial_failed(link, "cannot connect", status);
        return;
    }
    peers_tune_socket(&link->tcp);
    status = uv_read_start((uv_stream_t *)&link->tcp, on_alloc, on_read);
    if (status < 0) {
        dial_failed(link, "cannot read", status);
        return;
    }
    link->state = OUT_HANDSHAKE;
    const struct peers_options *options = &link->peer->peers->options;
    if (options->tls == NULL || link->peer->dials_plain) {
        send_hello(link);
        return;
    }
    link->tls = tls_stream_connect(options->tls);
    (void)tls_stream_handshake(link->tls);
    link_tls_send(link->tls, &link->tcp);
}

static void connect_to(struct out_link *link, const struct sockaddr *address) {
    link->state = OUT_CONNECTING;
    link->connect.data = link;
    uv_timer_start(&link->deadline, on_deadline, PEERS_HANDSHAKE_MS, 0);
    int status = uv_tcp_connect(&link->connect, &link->tcp, address, on_connected);
    if (status < 0) {
        dial_failed(link, "cannot connect", status);
    }
}

/* A name may have several addresses: each dial takes the next one. */
static const struct sockaddr *choose_address(const struct addrinfo *list, unsigned failures) {
    unsigned n = 0;
    for (const struct addrinfo *at = list; at != NULL; at = at->ai_next) {
        n++;
    }
    ASSERT(n > 0);
    for (unsigned i = failures % n; i > 0; i--) {
        list = list->ai_next;
    }
    return list->ai_addr;
}

static void on_resolved(void *data, int status, const struct addrinfo *list) {
    struct out_link *link = data;
    link->lookup = NULL;
    if (status < 0) {
        dial_failed(link, "cannot resolve the host name", status);
    } else {
        connect_to(link, choose_address(list, link->peer->failures));
    }
}

static void resolve_name(struct out_link *link) {
    const struct peer_address *address = &link->peer->address;
    int status = lookup_start(&link->lookup, link->tcp.loop, address->host, address->port,
                              on_resolved, link);
    if (status < 0) {
        dial_failed(link, "cannot start a thread to resolve the host name", status);
    } else {
        uv_timer_start(&link->deadline, on_slow_lookup, PEERS_SLOW_LOOKUP_MS, 0);
    }
}

void out_link_dial(struct peer *peer) {
    struct peers *peers = peer->peers;
    ASSERT(peer->out == NULL && !peers->closing);
    struct out_link *link = mem_zalloc(1, sizeof *link);
    uv_tcp_init(peers->loop, &link->tcp);
    uv_timer_init(peers->loop, &link->deadline);
    link->tcp.data = link;
    link->deadline.data = link;
    link->n_pending = 2;
    link->peer = peer;
    peers->n_open++;
    peer->out = link;
    peers->n_dials++;
    ASSERT(peers->n_dials != 0);
    link->epoch = peers->options.boot << 32 | peers->n_dials;
    struct sockaddr_storage address;
    if (peers_parse_ip(peer->address.host, peer->address.port, &address)) {
        connect_to(link, (const struct sockaddr *)&address);
    } else {
        resolve_name(link);
    }
}
