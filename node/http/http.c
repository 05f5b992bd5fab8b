/* Connects the HTTP server to the API, and implements the calls of the main loop. */
#include <stdio.h>

#include "node/http/api/api.h"
#include "node/http/api/login_cache.h"
#include "node/http/api/rest.h"
#include "os/clock.h"

static struct http *http_new(const struct http_options *options) {
    const struct config *config = options->config;
    struct http *http = mem_zalloc(1, sizeof *http);
    http->api = (struct http_api){.answer = api_handle_request,
                                  .is_rest = rest_matches_request,
                                  .answer_rest = rest_answer,
                                  .may_monitor = api_may_monitor,
                                  .refuse = api_refuse};
    pthread_mutex_init(&http->mutex, NULL);
    pthread_mutex_init(&http->memory_mutex, NULL);
    gzip_budget_init(&http->gzip_budget);
    http_limits_init(http, config);
    atomic_init(&http->generation, 1);
    http->logins = login_cache_new();
    http->credentials = *options->credentials;
    http->audit = options->audit;
    http->projects = options->sessions->projects;
    http->node_id = config->node_id;
    http->max_value = config->max_value;
    http->trusted_proxies = config->http_trusted_proxies;
    http->policy.public_url = config->http_public_url;
    http->policy.allows_plaintext =
        config->insecure_listen &&
        slice_has_prefix(slice_of(config->http_public_url.origin), "http:");
    http->is_insecure = config->insecure_listen;
    http->policy.has_auth = config->auth == CONFIG_AUTH_REQUIRED;
    http->policy.tls = options->tls;
    http->sign_outs.since_s = clock_wall_ms() / 1000;
    snprintf(http->cluster, sizeof http->cluster, "%s", config->cluster);
    snprintf(http->policy.listen, sizeof http->policy.listen, "%s", config->http_listen.host);
    return http;
}

void http_set_credentials(struct http *http, const struct credentials *credentials) {
    if (http == NULL) {
        return;
    }
    pthread_mutex_lock(&http->mutex);
    http->credentials = *credentials;
    atomic_fetch_add(&http->generation, 1);
    pthread_mutex_unlock(&http->mutex);
}

static void http_free(struct http *http) {
    ASSERT(http->memory.client_bytes == 0 && http->n_bulk + http->n_extra_bulk == 0);
    pthread_mutex_destroy(&http->memory_mutex);
    pthread_mutex_destroy(&http->mutex);
    mem_free(http->logins);
    mem_free(http->published.shards);
    mem_free(http);
}

enum error_code http_open(struct http **out, const struct http_options *options,
                          struct error *error) {
    *out = NULL;
    if (options->config->http_listen.port == 0) {
        return ERROR_NONE;
    }
    struct http *http = http_new(options);
    enum error_code code = http_loop_start(http, options, error);
    if (code != ERROR_NONE) {
        http_free(http);
        return code;
    }
    *out = http;
    return ERROR_NONE;
}

void http_publish_status(struct http *http, const struct status *status) {
    if (http == NULL) {
        return;
    }
    pthread_mutex_lock(&http->mutex);
    if (http->start_ms == 0) {
        http->start_ms = clock_wall_ms() - status->uptime_ms;
    }
    status_copy(&http->published, status);
    access_policy_set_nodes(&http->policy, status);
    pthread_mutex_unlock(&http->mutex);
}

void http_set_tls(struct http *http, const struct tls_keys *keys) {
    if (http != NULL) {
        pthread_mutex_lock(&http->mutex);
        http->policy.tls = keys;
        pthread_mutex_unlock(&http->mutex);
    }
}

bool http_has_sign_out(struct http *http) {
    if (http == NULL) {
        return false;
    }
    pthread_mutex_lock(&http->mutex);
    bool has_sign_out = http->has_sign_out;
    http->has_sign_out = false;
    pthread_mutex_unlock(&http->mutex);
    return has_sign_out;
}

void http_write_sign_outs(struct http *http, struct buffer *out) {
    if (http != NULL) {
        pthread_mutex_lock(&http->mutex);
        sign_outs_write(&http->sign_outs, clock_wall_ms() / 1000, out);
        pthread_mutex_unlock(&http->mutex);
    }
}

void http_merge_sign_outs(struct http *http, struct slice report) {
    if (http != NULL) {
        pthread_mutex_lock(&http->mutex);
        sign_outs_merge(&http->sign_outs, report);
        pthread_mutex_unlock(&http->mutex);
    }
}

void http_drain(struct http *http, uint64_t grace_ms) {
    if (http != NULL) {
        bridge_drain(http->bridge, grace_ms);
    }
}

void http_close(struct http *http) {
    if (http != NULL) {
        http_loop_stop(http);
        http_free(http);
    }
}
