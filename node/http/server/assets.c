#include "node/http/server/assets.h"

#include <stdio.h>

#include "base/crc32c.h"
#include "node/http/server/http_internal.h"

static const char *type_of(struct slice name) {
    static const struct {
        const char *end;
        const char *type;
    } types[] = {{".html", "text/html; charset=utf-8"},
                 {".js", "text/javascript; charset=utf-8"},
                 {".css", "text/css; charset=utf-8"},
                 {".svg", "image/svg+xml"},
                 {".png", "image/png"},
                 {".ico", "image/x-icon"},
                 {".woff2", "font/woff2"},
                 {".webmanifest", "application/manifest+json"}};
    for (size_t i = 0; i < sizeof types / sizeof types[0]; i++) {
        size_t size = strlen(types[i].end);
        if (name.size > size && memcmp(name.data + name.size - size, types[i].end, size) == 0) {
            return types[i].type;
        }
    }
    return "application/octet-stream";
}

const struct asset_entry *asset_find(struct slice path) {
    struct slice name =
        path.size > 1 ? slice_make(path.data + 1, path.size - 1) : slice_of("index.html");
    for (const struct asset_entry *entry = asset_table; entry->name != NULL; entry++) {
        if (slice_equal(name, slice_of(entry->name))) {
            return entry;
        }
    }
    return NULL;
}

/* The console may connect to the cluster's nodes, and loads nothing from elsewhere. */
static void put_policy(struct exchange *exchange) {
    struct http *http = exchange->http;
    struct buffer *out = &exchange->reply.headers;
    buffer_append_slice(
        out, slice_of("Content-Security-Policy: default-src 'none'; script-src 'self'; style-src "
                      "'self'; img-src 'self' data: blob:; base-uri 'none'; form-action 'none'; "
                      "frame-ancestors 'none'; connect-src 'self'"));
    pthread_mutex_lock(&http->mutex);
    access_policy_write_origins(&http->policy, out);
    pthread_mutex_unlock(&http->mutex);
    buffer_append(out, "\r\n", 2);
}

void asset_answer(struct exchange *exchange, const struct asset_entry *asset) {
    const struct http_request *request = exchange->request;
    struct http_reply *reply = &exchange->reply;
    size_t size = (size_t)(asset->end - asset->begin);
    char tag[32];
    if (request->path.size == 0) { /* the page's relative links need the trailing slash */
        reply->status = 308;
        buffer_printf(&reply->headers, "Location: %s/\r\n", exchange->http->policy.public_url.path);
        return;
    }
    snprintf(tag, sizeof tag, "\"%08x-%zx\"", crc32c(0, asset->begin, size), size);
    put_policy(exchange);
    buffer_printf(&reply->headers,
                  "X-Content-Type-Options: nosniff\r\nReferrer-Policy: no-referrer\r\n"
                  "Cache-Control: no-cache\r\nVary: Accept-Encoding\r\nETag: %s\r\n",
                  tag);
    if (slice_equal(request->if_none_match, slice_of(tag))) {
        reply->status = 304;
    } else if (!http_accepts_gzip(request->accept_encoding)) {
        http_reply_text(exchange, 406, "these files are compressed: send Accept-Encoding: gzip");
    } else if (http_take_bulk_slot(exchange)) {
        reply->status = 200;
        reply->type = type_of(slice_of(asset->name));
        reply->is_gzip = true;
        buffer_append(&reply->body, asset->begin, size);
    }
}
