#include "backup/store/s3_answer.h"

#include <stdio.h>

#include "backup/store/store_internal.h"
#include "base/json.h"
#include "base/number.h"

/* What stands between <name> and </name>, and what follows; names and values have no < in them. */
static bool next_element(struct slice *xml, const char *name, struct slice *inside) {
    char tag[64];
    int size = snprintf(tag, sizeof tag, "<%s>", name);
    const uint8_t *start = xml->size > 0 ? memmem(xml->data, xml->size, tag, (size_t)size) : NULL;
    if (start == NULL) {
        return false;
    }
    start += size;
    size = snprintf(tag, sizeof tag, "</%s>", name);
    size_t left = xml->size - (size_t)(start - xml->data);
    const uint8_t *end = left > 0 ? memmem(start, left, tag, (size_t)size) : NULL;
    if (end == NULL) {
        return false;
    }
    *inside = slice_make(start, (size_t)(end - start));
    *xml = slice_make(end + size, left - inside->size - (size_t)size);
    return true;
}

/* The character of an entity without its & and ;, 0: there is none. */
static uint32_t entity(struct slice name) {
    static const struct {
        const char *name;
        uint32_t code;
    } known[] = {{"amp", '&'}, {"lt", '<'}, {"gt", '>'}, {"quot", '"'}, {"apos", '\''}};
    for (unsigned i = 0; i < sizeof known / sizeof known[0]; i++) {
        if (slice_equal(name, slice_of(known[i].name))) {
            return known[i].code;
        }
    }
    bool is_hex = name.size > 1 && name.data[1] == 'x';
    uint32_t code = 0;
    for (size_t i = is_hex ? 2 : 1; i < name.size && name.data[0] == '#' && i < 9; i++) {
        uint8_t c = name.data[i];
        uint32_t digit =
            c >= '0' && c <= '9' ? (uint32_t)(c - '0') : (uint32_t)((c | 32) - 'a') + 10;
        if (digit >= (is_hex ? 16 : 10)) {
            return 0;
        }
        code = code * (is_hex ? 16 : 10) + digit;
    }
    bool is_character = code < 0xD800 || (code > 0xDFFF && code < 0x110000);
    return is_character ? code : 0;
}

static void decode_text(struct slice text, struct buffer *out) {
    for (size_t i = 0; i < text.size; i++) {
        const uint8_t *end = text.data[i] == '&' ? memchr(text.data + i, ';', text.size - i) : NULL;
        size_t size = end != NULL ? (size_t)(end - text.data) - i - 1 : 0;
        uint32_t code = end != NULL ? entity(slice_make(text.data + i + 1, size)) : 0;
        if (code != 0) {
            utf8_append(out, code);
            i += size + 1;
        } else {
            buffer_append(out, text.data + i, 1);
        }
    }
}

bool s3_answer_text(struct slice xml, const char *name, struct buffer *out) {
    struct slice inside;
    bool found = next_element(&xml, name, &inside);
    if (found) {
        decode_text(inside, out);
    }
    return found;
}

/* --- verdicts --------------------------------------------------------------------------------- */

static bool is_one_of(struct slice code, const char *const *codes, size_t n) {
    for (size_t i = 0; i < n; i++) {
        if (slice_equal(code, slice_of(codes[i]))) {
            return true;
        }
    }
    return false;
}

static enum s3_verdict judge_code(struct slice code, enum s3_verdict other) {
    static const char *const passing[] = {"RequestTimeout",
                                          "IncompleteBody",
                                          "BadDigest",
                                          "OperationAborted",
                                          "SlowDown",
                                          "XAmzContentSHA256Mismatch",
                                          "RequestTimeTooSkewed",
                                          "InternalError",
                                          "ServiceUnavailable",
                                          "ThrottlingException",
                                          "Throttling",
                                          "TooManyRequests",
                                          "TooManyRequestsException",
                                          "ConditionalRequestConflict"};
    static const char *const keys[] = {"ExpiredToken",         "ExpiredTokenException",
                                       "TokenRefreshRequired", "InvalidToken",
                                       "InvalidAccessKeyId",   "SignatureDoesNotMatch"};
    if (is_one_of(code, passing, sizeof passing / sizeof passing[0])) {
        return S3_PASSING;
    }
    return is_one_of(code, keys, sizeof keys / sizeof keys[0]) ? S3_EXPIRED : other;
}

/* Behind blanks, which keep the connection alive meanwhile. */
static bool begins_with_error(struct slice text) {
    static const char error[] = "<Error";
    size_t at = 0;
    while (at < text.size &&
           (text.data[at] <= ' ' || (text.size - at > 1 && memcmp(text.data + at, "<?", 2) == 0))) {
        const uint8_t *end =
            text.data[at] == '<' ? memchr(text.data + at, '>', text.size - at) : text.data + at;
        at = end != NULL ? (size_t)(end - text.data) + 1 : text.size;
    }
    return text.size - at >= sizeof error - 1 && memcmp(text.data + at, error, 6) == 0;
}

enum s3_verdict s3_answer_judge(long status, struct slice text) {
    struct buffer code = {0};
    enum s3_verdict verdict = S3_FINAL;
    if (status / 100 == 2 && !begins_with_error(text)) {
        return S3_GOOD;
    }
    if ((status >= 500 && status != 501) || status == 429 || status == 408 || status == 425) {
        return S3_PASSING;
    }
    if (status == 401 || status == 403) {
        verdict = S3_DENIED;
    }
    (void)s3_answer_text(text, "Code", &code);
    verdict = judge_code(buffer_slice(&code), verdict);
    buffer_free(&code);
    return verdict;
}

/* --- lists ------------------------------------------------------------------------------------ */

/* As in forms: %XX, and + for a blank. */
static void decode_url(struct buffer *text) {
    size_t size = 0;
    for (size_t i = 0; i < text->size; i++) {
        uint8_t c = text->data[i] == '+' ? ' ' : text->data[i];
        int high = c == '%' && text->size - i > 2 ? number_hex_digit(text->data[i + 1]) : -1;
        int low = high >= 0 ? number_hex_digit(text->data[i + 2]) : -1;
        if (low >= 0) {
            c = (uint8_t)(high * 16 + low);
            i += 2;
        }
        text->data[size++] = c;
    }
    text->size = size;
}

/* False: that is no file. */
static bool take_file(struct slice file, bool is_encoded, size_t skipped, struct store_list *list) {
    struct buffer name = {0};
    struct buffer number = {0};
    int64_t size;
    bool good = s3_answer_text(file, "Key", &name) && s3_answer_text(file, "Size", &number) &&
                number_parse_integer(buffer_slice(&number), &size) && size >= 0;
    if (good && is_encoded) {
        decode_url(&name);
    }
    good = good && name.size > 0 && name.size >= skipped && memchr(name.data, 0, name.size) == NULL;
    /* Some tools leave an empty object for a folder. */
    if (good && name.size > skipped && name.data[name.size - 1] != '/') {
        store_list_add(list, (const char *)name.data + skipped, name.size - skipped,
                       (uint64_t)size);
    }
    buffer_free(&name);
    buffer_free(&number);
    return good;
}

/* Names end with a NUL behind their size. */
static void keep_name(struct buffer *to, struct slice name) {
    to->size = 0;
    buffer_append_slice(to, name);
    buffer_append(to, "", 1);
    to->size--;
}

static void keep_last(struct slice file, bool is_encoded, struct buffer *last) {
    struct buffer name = {0};
    if (s3_answer_text(file, "Key", &name) && is_encoded) {
        decode_url(&name);
    }
    keep_name(last, buffer_slice(&name));
    buffer_free(&name);
}

/* An answer that was cut may end anywhere: the whole has its end. */
static bool is_whole(struct slice xml) {
    static const char end[] = "</ListBucketResult>";
    return xml.size > 0 && memmem(xml.data, xml.size, end, sizeof end - 1) != NULL;
}

enum error_code s3_answer_list(struct slice xml, size_t skipped, struct store_list *list,
                               struct s3_more *more, struct error *error) {
    struct slice inside;
    struct slice rest = xml;
    struct slice whole = xml;
    struct slice last = {0};
    bool is_encoded = next_element(&rest, "EncodingType", &inside);
    bool good = is_whole(xml) && next_element(&whole, "IsTruncated", &inside);
    more->is_cut = good && slice_equal_nocase(inside, "true");
    more->token.size = 0;
    if (more->is_cut) {
        (void)s3_answer_text(xml, "NextContinuationToken", &more->token);
    }
    while (good && next_element(&xml, "Contents", &inside)) {
        good = take_file(inside, is_encoded, skipped, list);
        last = inside;
    }
    if (good && last.size > 0) {
        keep_last(last, is_encoded, &more->last);
    }
    return good ? ERROR_NONE
                : error_set(error, ERROR_IO, "the store's list of files cannot be understood");
}

bool s3_answer_version(struct slice *xml, const char *kind, struct buffer *name, struct buffer *id,
                       bool *is_latest) {
    struct slice version;
    while (next_element(xml, kind, &version)) {
        struct buffer latest = {0};
        name->size = 0;
        id->size = 0;
        bool good = s3_answer_text(version, "Key", name) && name->size > 0 &&
                    s3_answer_text(version, "VersionId", id) && id->size > 0 &&
                    s3_answer_text(version, "IsLatest", &latest) &&
                    memchr(name->data, 0, name->size) == NULL &&
                    memchr(id->data, 0, id->size) == NULL;
        *is_latest = slice_equal_nocase(buffer_slice(&latest), "true");
        buffer_free(&latest);
        if (good) {
            buffer_append(name, "", 1);
            buffer_append(id, "", 1);
            return true;
        }
    }
    return false;
}

bool s3_answer_upload(struct slice *xml, size_t skipped, const char *before, struct buffer *name,
                      struct buffer *id) {
    struct slice upload;
    while (next_element(xml, "Upload", &upload)) {
        struct buffer begun = {0};
        name->size = 0;
        id->size = 0;
        bool good = s3_answer_text(upload, "Initiated", &begun) && begun.data != NULL &&
                    begun.size >= strlen(before) &&
                    memcmp(begun.data, before, strlen(before)) < 0 &&
                    s3_answer_text(upload, "UploadId", id) && id->size > 0 &&
                    s3_answer_text(upload, "Key", name) && name->size > skipped;
        buffer_free(&begun);
        if (good) {
            buffer_consume(name, skipped);
            buffer_append(name, "", 1);
            buffer_append(id, "", 1);
            return true;
        }
    }
    return false;
}
