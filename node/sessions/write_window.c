#include "node/sessions/write_window.h"

#include "base/assert.h"
#include "base/mem.h"

enum {
    GROWTH = 3, /* per result, so a full window quadruples in one round trip */
    VALID_MS = 10000,
    RETAINED_MAX = 4096
};

/* The results in flight should use at most a quarter of the memory for replies. */
static uint64_t size_for(const struct session_host *host, uint64_t result_size) {
    uint64_t size = host->limits.max_replies / 4 / (result_size > 0 ? result_size : 1);
    return size > 0 ? size : 1;
}

struct write_window *write_window_get(struct session_host *host, uint64_t key, uint64_t now_ms) {
    struct write_window *window = HASH_FIND(struct write_window, &host->write_windows, by_key, key);
    if (window == NULL) {
        window = mem_zalloc(1, sizeof *window);
        list_init(&window->idle);
        hash_table_insert(&host->write_windows, &window->by_key, key);
    }
    list_remove(&window->idle);
    if (now_ms >= window->valid_until_ms) {
        window->size = size_for(host, host->limits.max_value);
        window->valid_until_ms = now_ms + VALID_MS;
    }
    return window;
}

void write_window_release(struct session_host *host, struct write_window *window) {
    if (window->n_waiting == 0 && window->n_in_flight == 0) {
        list_move(&host->idle_write_windows, &window->idle);
        write_windows_trim(host);
    }
}

void write_window_enter(struct write_window *window, uint64_t now_ms) {
    /* A project keeps a large window only for as long as it needs one. */
    if (++window->n_in_flight >= window->size / (GROWTH + 1)) {
        window->valid_until_ms = now_ms + VALID_MS;
    }
}

void write_window_leave(struct session_host *host, struct write_window *window,
                        size_t result_size) {
    ASSERT(window->n_in_flight > 0);
    uint64_t grown = window->size + (window->n_waiting > 0 ? GROWTH : 0);
    uint64_t fitting = size_for(host, result_size);
    window->size = grown < fitting ? grown : fitting;
    window->n_in_flight--;
    if (window->n_waiting > 0) {
        host->grant_at_ms = 0;
    }
    write_window_release(host, window);
}

void write_windows_trim(struct session_host *host) {
    LIST_EACH_SAFE(struct write_window, window, &host->idle_write_windows, idle) {
        if (host->n_sessions > 0 && host->write_windows.count <= RETAINED_MAX) {
            return;
        }
        list_remove(&window->idle);
        hash_table_remove(&host->write_windows, &window->by_key);
        mem_free(window);
    }
    if (host->write_windows.count == 0) {
        hash_table_free(&host->write_windows);
    }
}
