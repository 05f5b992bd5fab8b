#include "backup/store/s3_sign.h"

#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <stdio.h>

#include "base/number.h"

enum { SHA256_BYTES = 32 };

void s3_hash(struct slice body, char hash[S3_HASH_SIZE]) {
    uint8_t bytes[SHA256_BYTES];
    ASSERT(EVP_Digest(body.data, body.size, bytes, NULL, EVP_sha256(), NULL) == 1);
    hex_encode(bytes, SHA256_BYTES, hash);
}

static void hmac(const uint8_t *key, size_t key_size, const char *text, uint8_t out[SHA256_BYTES]) {
    ASSERT(HMAC(EVP_sha256(), key, (int)key_size, (const uint8_t *)text, strlen(text), out, NULL) !=
           NULL);
}

/* Derives the signing key for the request's date, region and service. */
static void signing_key(const struct s3_request *request, const char *secret,
                        uint8_t key[SHA256_BYTES]) {
    struct buffer first = {0};
    char day[9];
    uint8_t step[SHA256_BYTES];
    snprintf(day, sizeof day, "%.8s", request->time);
    buffer_reserve(&first, strlen(secret) + 8);
    buffer_printf(&first, "AWS4%s", secret);
    hmac(first.data, first.size, day, step);
    hmac(step, SHA256_BYTES, request->region, key);
    hmac(key, SHA256_BYTES, "s3", step);
    hmac(step, SHA256_BYTES, "aws4_request", key);
    OPENSSL_cleanse(step, sizeof step);
    buffer_wipe(&first);
}

/* Appends the canonical headers, sorted by name. */
static void put_headers(const struct s3_request *request, const char *session, struct buffer *out) {
    buffer_printf(out, "host:%s\n", request->host);
    if (request->range != NULL) {
        buffer_printf(out, "range:%s\n", request->range);
    }
    buffer_printf(out, "x-amz-content-sha256:%s\n", request->body_hash);
    if (request->copy_source != NULL) {
        buffer_printf(out, "x-amz-copy-source:%s\n", request->copy_source);
    }
    buffer_printf(out, "x-amz-date:%s\n", request->time);
    if (request->mark != NULL) {
        buffer_printf(out, "x-amz-meta-upload:%s\n", request->mark);
    }
    if (session != NULL) {
        buffer_printf(out, "x-amz-security-token:%s\n", session);
    }
}

void s3_sign(const struct s3_request *request, const struct s3_keys *keys, struct buffer *out) {
    struct buffer text = {0};
    char names[128];
    char hash[S3_HASH_SIZE];
    char scope[160];
    uint8_t key[SHA256_BYTES];
    snprintf(names, sizeof names, "host;%sx-amz-content-sha256;%sx-amz-date%s%s",
             request->range != NULL ? "range;" : "",
             request->copy_source != NULL ? "x-amz-copy-source;" : "",
             request->mark != NULL ? ";x-amz-meta-upload" : "",
             keys->session != NULL ? ";x-amz-security-token" : "");
    buffer_printf(&text, "%s\n%s\n%s\n", request->method, request->path, request->query);
    put_headers(request, keys->session, &text);
    buffer_printf(&text, "\n%s\n%s", names, request->body_hash);
    s3_hash(buffer_slice(&text), hash);

    text.size = 0;
    snprintf(scope, sizeof scope, "%.8s/%s/s3/aws4_request", request->time, request->region);
    buffer_printf(&text, "AWS4-HMAC-SHA256\n%s\n%s\n%s", request->time, scope, hash);
    signing_key(request, keys->secret, key);
    hmac(key, SHA256_BYTES, (const char *)text.data, key);
    hex_encode(key, SHA256_BYTES, hash);
    buffer_printf(out, "AWS4-HMAC-SHA256 Credential=%s/%s,SignedHeaders=%s,Signature=%s",
                  keys->access, scope, names, hash);
    buffer_free(&text);
}
