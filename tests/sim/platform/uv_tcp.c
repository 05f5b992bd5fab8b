/* Addresses and TCP of the simulated libuv. */
#include <arpa/inet.h>
#include <netdb.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/mem.h"
#include "tests/sim/platform/uv.h"
#include "tests/sim/platform/uv_internal.h"

enum { READS_IN_A_ROW = 32, READ_SIZE = 64 * 1024 };

/* ---- addresses ---- */

uv_buf_t uv_buf_init(char *base, unsigned size) {
    return (uv_buf_t){.base = base, .len = size};
}

const char *uv_strerror(int status) {
    return status == UV_EOF ? "end of file" : strerror(-status);
}

int uv_ip4_addr(const char *host, int port, struct sockaddr_in *address) {
    memset(address, 0, sizeof *address);
    address->sin_family = AF_INET;
    address->sin_port = htons((uint16_t)port);
    return inet_pton(AF_INET, host, &address->sin_addr) == 1 ? 0 : UV_EINVAL;
}

int uv_ip6_addr(const char *host, int port, struct sockaddr_in6 *address) {
    memset(address, 0, sizeof *address);
    address->sin6_family = AF_INET6;
    address->sin6_port = htons((uint16_t)port);
    return inet_pton(AF_INET6, host, &address->sin6_addr) == 1 ? 0 : UV_EINVAL;
}

int uv_ip4_name(const struct sockaddr_in *address, char *text, size_t size) {
    return inet_ntop(AF_INET, &address->sin_addr, text, (socklen_t)size) != NULL ? 0 : UV_ENOSPC;
}

int uv_ip6_name(const struct sockaddr_in6 *address, char *text, size_t size) {
    return inet_ntop(AF_INET6, &address->sin6_addr, text, (socklen_t)size) != NULL ? 0 : UV_ENOSPC;
}

/* Hosts are 10.0.0.NUMBER. */
static unsigned host_of(const struct sockaddr *address) {
    const struct sockaddr_in *in = (const struct sockaddr_in *)(const void *)address;
    ASSERT(address->sa_family == AF_INET);
    return ntohl(in->sin_addr.s_addr) & 0xff;
}

static void fill_address(struct sockaddr *to, int *size, unsigned host, uint16_t port) {
    struct sockaddr_in in = {.sin_family = AF_INET, .sin_port = htons(port)};
    in.sin_addr.s_addr = htonl(0x0a000000U | host);
    ASSERT(*size >= (int)sizeof in);
    memcpy(to, &in, sizeof in);
    *size = sizeof in;
}

int uv_getaddrinfo(uv_loop_t *uv, uv_getaddrinfo_t *request, uv_getaddrinfo_cb callback,
                   const char *host, const char *service, const struct addrinfo *hints) {
    (void)uv;
    (void)hints;
    ASSERT(callback == NULL);
    struct {
        struct addrinfo info;
        struct sockaddr_in address;
    } *answer = mem_zalloc(1, sizeof *answer);
    int status = uv_ip4_addr(host, (int)strtol(service, NULL, 10), &answer->address);
    answer->info.ai_family = AF_INET;
    answer->info.ai_addrlen = sizeof answer->address;
    answer->info.ai_addr = (struct sockaddr *)(void *)&answer->address;
    if (status != 0) {
        mem_free(answer);
        answer = NULL;
    }
    request->addrinfo = answer != NULL ? &answer->info : NULL;
    return status;
}

void uv_freeaddrinfo(struct addrinfo *info) {
    mem_free(info);
}

int uv_fileno(const uv_handle_t *handle, uv_os_fd_t *fd) {
    (void)handle;
    (void)fd;
    return UV_EBADF;
}

int uv_resident_set_memory(size_t *size) {
    const struct process *process = process_current();
    *size = (size_t)(process->bytes + uv_faults_of(process->host)->extra_resident_bytes);
    return 0;
}

/* ---- TCP ---- */

static void tcp_event(void *data, enum net_event event) {
    struct handle *handle = data;
    if (event == NET_CONNECTED || ((event == NET_REFUSED || event == NET_BROKEN) &&
                                   handle->connect != NULL && !handle->connect_done)) {
        handle->connect_done = true;
        handle->connect_status = event == NET_CONNECTED ? 0
                                 : event == NET_REFUSED ? UV_ECONNREFUSED
                                                        : UV_ETIMEDOUT;
    }
    uv_handle_ready(handle);
}

static void tcp_accepted(void *data, struct endpoint *endpoint) {
    struct handle *handle = data;
    net_adopt(endpoint, handle->loop->process, NULL, NULL);
    if (handle->n_accepted == ACCEPTS_MAX || handle->closing) {
        net_close(endpoint);
        return;
    }
    handle->accepted[handle->n_accepted++] = endpoint;
    uv_handle_ready(handle);
}

int uv_tcp_close_reset(uv_tcp_t *tcp, uv_close_cb close_cb) {
    net_abort(uv_own(tcp)->endpoint);
    uv_close((uv_handle_t *)tcp, close_cb);
    return 0;
}

int uv_tcp_init(uv_loop_t *loop, uv_tcp_t *tcp) {
    uv_handle_init(loop, tcp, UV_TCP);
    return 0;
}

/* Only the HTTP thread adopts existing sockets, and it is not simulated. */
int uv_tcp_open(uv_tcp_t *tcp, uv_os_sock_t socket) {
    (void)tcp;
    (void)socket;
    return UV_ENOSYS;
}

int uv_tcp_nodelay(uv_tcp_t *tcp, int on) {
    (void)tcp;
    (void)on;
    return 0;
}

int uv_tcp_bind(uv_tcp_t *tcp, const struct sockaddr *address, unsigned flags) {
    (void)flags;
    uv_own(tcp)->port = ntohs(((const struct sockaddr_in *)(const void *)address)->sin_port);
    return 0;
}

int uv_listen(uv_stream_t *stream, int backlog, uv_connection_cb callback) {
    struct handle *handle = uv_own(stream);
    (void)backlog;
    if (!net_listen(handle->loop->process, handle->port, tcp_accepted, handle)) {
        return UV_EADDRINUSE;
    }
    handle->on_connection = callback;
    handle->listening = true;
    handle->active = true;
    return 0;
}

int uv_accept(uv_stream_t *server, uv_stream_t *client) {
    struct handle *listener = uv_own(server);
    struct handle *handle = uv_own(client);
    if (listener->n_accepted == 0) {
        return UV_EAGAIN;
    }
    handle->endpoint = listener->accepted[0];
    listener->n_accepted--;
    memmove(listener->accepted, listener->accepted + 1,
            listener->n_accepted * sizeof listener->accepted[0]);
    net_adopt(handle->endpoint, handle->loop->process, tcp_event, handle);
    return 0;
}

int uv_tcp_connect(uv_connect_t *request, uv_tcp_t *tcp, const struct sockaddr *address,
                   uv_connect_cb callback) {
    struct handle *handle = uv_own(tcp);
    request->handle = (uv_stream_t *)tcp;
    handle->connect = request;
    handle->on_connect = callback;
    handle->active = true;
    uint16_t port = ntohs(((const struct sockaddr_in *)(const void *)address)->sin_port);
    handle->endpoint = net_connect(handle->loop->process->host->number, handle->loop->process,
                                   host_of(address), port, tcp_event, handle);
    return 0;
}

int uv_tcp_getpeername(const uv_tcp_t *tcp, struct sockaddr *address, int *size) {
    struct handle *handle = uv_own(tcp);
    if (handle->endpoint == NULL) {
        return UV_ENOTCONN;
    }
    fill_address(address, size, net_remote_host(handle->endpoint),
                 net_remote_port(handle->endpoint));
    return 0;
}

int uv_tcp_getsockname(const uv_tcp_t *tcp, struct sockaddr *address, int *size) {
    struct handle *handle = uv_own(tcp);
    fill_address(address, size, handle->loop->process->host->number, handle->port);
    return 0;
}

int uv_read_start(uv_stream_t *stream, uv_alloc_cb alloc_cb, uv_read_cb read_cb) {
    struct handle *handle = uv_own(stream);
    stream->alloc_cb = alloc_cb;
    stream->read_cb = read_cb;
    handle->reading = true;
    handle->active = true;
    uv_handle_ready(handle);
    return 0;
}

int uv_read_stop(uv_stream_t *stream) {
    struct handle *handle = uv_own(stream);
    if (handle != NULL) {
        handle->reading = false;
    }
    return 0;
}

size_t uv_stream_get_write_queue_size(const uv_stream_t *stream) {
    size_t size = 0;
    for (const struct write *write = uv_own(stream)->writes; write != NULL; write = write->next) {
        for (unsigned i = 0; i < write->n && !write->done; i++) {
            size += write->bufs[i].len;
        }
        size -= write->done ? 0 : write->at;
    }
    return size;
}

static size_t send_bufs(struct handle *handle, const uv_buf_t *bufs, unsigned n, size_t skip) {
    size_t sent = 0;
    for (unsigned i = 0; i < n; i++) {
        if (skip >= bufs[i].len) {
            skip -= bufs[i].len;
            continue;
        }
        size_t size = bufs[i].len - skip;
        size_t taken = net_send(handle->endpoint, bufs[i].base + skip, size);
        sent += taken;
        if (taken < size) {
            break;
        }
        skip = 0;
    }
    return sent;
}

int uv_try_write(uv_stream_t *stream, const uv_buf_t bufs[], unsigned n) {
    struct handle *handle = uv_own(stream);
    process_pause_point();
    if (handle->writes != NULL || handle->endpoint == NULL || handle->connect != NULL) {
        return UV_EAGAIN;
    }
    if (net_is_broken(handle->endpoint)) {
        return UV_ECONNRESET;
    }
    size_t sent = send_bufs(handle, bufs, n, 0);
    return sent > 0 ? (int)sent : UV_EAGAIN;
}

static void continue_writing(struct handle *handle) {
    for (struct write *write = handle->writes; write != NULL; write = write->next) {
        if (write->done) {
            continue;
        }
        if (handle->endpoint == NULL || net_is_broken(handle->endpoint)) {
            write->done = true;
            write->status = UV_ECONNRESET;
            continue;
        }
        size_t size = 0;
        for (unsigned i = 0; i < write->n; i++) {
            size += write->bufs[i].len;
        }
        write->at += send_bufs(handle, write->bufs, write->n, write->at);
        if (write->at < size) {
            return;
        }
        write->done = true;
    }
}

int uv_write(uv_write_t *request, uv_stream_t *stream, const uv_buf_t bufs[], unsigned n,
             uv_write_cb callback) {
    struct handle *handle = uv_own(stream);
    process_pause_point();
    if (handle->endpoint == NULL) {
        return UV_EBADF;
    }
    struct write *write = mem_zalloc(1, sizeof *write);
    request->handle = stream;
    request->cb = callback;
    write->request = request;
    write->bufs = mem_dup(bufs, n * sizeof *bufs);
    write->n = n;
    if (handle->writes == NULL) {
        handle->writes_end = &handle->writes;
    }
    *handle->writes_end = write;
    handle->writes_end = &write->next;
    continue_writing(handle);
    if (handle->writes->done) {
        uv_handle_ready(handle);
    }
    return 0;
}

static void poll_writes(struct handle *handle) {
    uv_handle_t *uv = handle->uv;
    continue_writing(handle);
    while (uv_own(uv) == handle && !handle->closing && handle->writes != NULL &&
           handle->writes->done) {
        struct write *write = handle->writes;
        handle->writes = write->next;
        if (handle->writes == NULL) {
            handle->writes_end = &handle->writes;
        }
        uv_write_t *request = write->request;
        int status = write->status;
        mem_free(write->bufs);
        mem_free(write);
        request->cb(request, status);
    }
}

static void poll_reads(struct handle *handle) {
    uv_stream_t *stream = (uv_stream_t *)handle->uv;
    for (unsigned i = 0; i < READS_IN_A_ROW && handle->reading && !handle->closing; i++) {
        if (handle->eof_reported || handle->connect != NULL || handle->endpoint == NULL) {
            return;
        }
        uv_buf_t buf = {.base = NULL, .len = 0};
        stream->alloc_cb((uv_handle_t *)stream, READ_SIZE, &buf);
        if (buf.len == 0) {
            stream->read_cb(stream, UV_ENOBUFS, &buf);
            return;
        }
        bool end = false;
        process_pause_point();
        size_t n = net_receive(handle->endpoint, buf.base, buf.len, &end);
        if (n > 0) {
            stream->read_cb(stream, (ssize_t)n, &buf);
            if (n < buf.len && !end) {
                break;
            }
            continue;
        }
        if (end || net_is_broken(handle->endpoint)) {
            handle->eof_reported = true;
            handle->reading = false;
            stream->read_cb(stream, end ? UV_EOF : UV_ECONNRESET, &buf);
            return;
        }
        stream->read_cb(stream, 0, &buf);
        return;
    }
    /* If more data or the end of the stream is pending, poll again in the next iteration. */
    if (handle->reading && !handle->closing && handle->endpoint != NULL &&
        net_has_input(handle->endpoint)) {
        uv_handle_ready(handle);
    }
}

void uv_tcp_poll(struct handle *handle) {
    while (handle->listening && handle->n_accepted > 0 && !handle->closing) {
        unsigned before = handle->n_accepted;
        handle->on_connection((uv_stream_t *)handle->uv, 0);
        if (handle->n_accepted == before) {
            break;
        }
    }
    if (handle->listening || handle->closing) {
        return;
    }
    if (handle->connect != NULL) {
        if (!handle->connect_done) {
            return;
        }
        uv_connect_t *connect = handle->connect;
        handle->connect = NULL;
        handle->on_connect(connect, handle->connect_status);
        if (handle->closing) {
            return;
        }
    }
    poll_writes(handle);
    if (!handle->closing) {
        poll_reads(handle);
    }
}

void uv_tcp_cancel_writes(struct handle *handle) {
    while (handle->writes != NULL) {
        struct write *write = handle->writes;
        handle->writes = write->next;
        int status = write->done ? write->status : UV_ECANCELED;
        uv_write_t *request = write->request;
        mem_free(write->bufs);
        mem_free(write);
        request->cb(request, status);
    }
}
