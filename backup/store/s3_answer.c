#include "backup/store/s3_answer.h"

#include "backup/store/xml.h"
#include "base/number.h"

/* ---- classification ---- */

static bool is_one_of(struct slice code, const char *const *codes, size_t n) {
    for (size_t i = 0; i < n; i++) {
        if (slice_equal(code, slice_of(codes[i]))) {
            return true;
        }
    }
    return false;
}

static enum s3_verdict classify_code(struct slice code, enum s3_verdict other) {
    static const char *const transient[] = {"RequestTimeout",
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
    if (is_one_of(code, transient, sizeof transient / sizeof transient[0])) {
        return S3_TRANSIENT;
    }
    return is_one_of(code, keys, sizeof keys / sizeof keys[0]) ? S3_EXPIRED : other;
}

/* Skips the XML declaration and the white space that S3 sends to keep the connection alive. */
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

enum s3_verdict s3_classify_response(long status, struct slice text) {
    struct buffer code = {0};
    enum s3_verdict verdict = S3_PERMANENT;
    if (status / 100 == 2 && !begins_with_error(text)) {
        return S3_SUCCESS;
    }
    if ((status >= 500 && status != 501) || status == 429 || status == 408 || status == 425) {
        return S3_TRANSIENT;
    }
    if (status == 401 || status == 403) {
        verdict = S3_DENIED;
    }
    (void)xml_find(text, "Code", &code);
    verdict = classify_code(buffer_slice(&code), verdict);
    buffer_free(&code);
    return verdict;
}

/* --- lists ------------------------------------------------------------------------------------ */

/* Decodes form encoding in place: %XX escapes, and + for a space. */
static void decode_url(struct buffer *text) {
    size_t size = 0;
    for (size_t i = 0; i < text->size; i++) {
        uint8_t c = text->data[i] == '+' ? ' ' : text->data[i];
        int escaped = c == '%' ? number_hex_byte(buffer_slice(text), i + 1) : -1;
        if (escaped >= 0) {
            c = (uint8_t)escaped;
            i += 2;
        }
        text->data[size++] = c;
    }
    text->size = size;
}

enum { KEY, SIZE, VERSION_ID, IS_LATEST, UPLOAD_ID, INITIATED, FIELDS };

/* One page of a listing. Entries of a kind whose destination is NULL are ignored. */
struct page {
    struct buffer fields[FIELDS]; /* of the current entry; XML text cannot contain NUL */
    size_t skipped;
    bool is_encoded;
    const char *before;
    struct store_list *files;
    struct buffer *last_key;
    struct s3_ids *noncurrent;
    struct s3_ids *markers;
    struct s3_ids *uploads;
    size_t n_queued;
    bool has_invalid_file;
};

static void add_file(struct page *page) {
    struct buffer *key = &page->fields[KEY];
    int64_t size;
    if (page->files == NULL) {
        return;
    }
    if (page->is_encoded) {
        decode_url(key);
    }
    if (!number_parse_integer(buffer_slice(&page->fields[SIZE]), &size) || size < 0 ||
        key->size == 0 || key->size < page->skipped || memchr(key->data, 0, key->size) != NULL) {
        page->has_invalid_file = true;
        return;
    }
    /* Some tools leave an empty object for a folder. */
    if (key->size > page->skipped && key->data[key->size - 1] != '/') {
        store_list_add(page->files, (const char *)key->data + page->skipped,
                       key->size - page->skipped, (uint64_t)size);
    }
    buffer_assign(page->last_key, buffer_slice(key));
    buffer_put_u8(page->last_key, 0);
    page->last_key->size--;
}

static void add_id(struct page *page, struct s3_ids *ids, unsigned id_field) {
    const struct buffer *key = &page->fields[KEY];
    if (ids != NULL && key->size > page->skipped && page->fields[id_field].size > 0) {
        buffer_append(&ids->text, key->data + page->skipped, key->size - page->skipped);
        buffer_put_u8(&ids->text, 0);
        buffer_append_slice(&ids->text, buffer_slice(&page->fields[id_field]));
        buffer_put_u8(&ids->text, 0);
        page->n_queued++;
    }
}

/* Returns false if the element that has ended is not an entry. */
static bool end_entry(struct page *page, const char *name) {
    struct slice is_latest = buffer_slice(&page->fields[IS_LATEST]);
    struct slice began = buffer_slice(&page->fields[INITIATED]);
    if (strcmp(name, "Contents") == 0) {
        add_file(page);
    } else if (strcmp(name, "Version") == 0) {
        add_id(page, slice_equal_nocase(is_latest, "false") ? page->noncurrent : NULL, VERSION_ID);
    } else if (strcmp(name, "DeleteMarker") == 0) {
        add_id(page, is_latest.size > 0 ? page->markers : NULL, VERSION_ID);
    } else if (strcmp(name, "Upload") == 0) {
        size_t size = page->before != NULL ? strlen(page->before) : 0;
        bool is_old = size > 0 && began.size >= size && memcmp(began.data, page->before, size) < 0;
        add_id(page, is_old ? page->uploads : NULL, UPLOAD_ID);
    } else {
        return false;
    }
    return true;
}

static void on_element(void *data, const char *name, struct slice text) {
    static const char *const names[FIELDS] = {"Key",      "Size",     "VersionId",
                                              "IsLatest", "UploadId", "Initiated"};
    struct page *page = data;
    bool has_ended = end_entry(page, name);
    for (unsigned i = 0; i < FIELDS; i++) {
        if (has_ended) {
            page->fields[i].size = 0;
        } else if (page->fields[i].size == 0 && strcmp(name, names[i]) == 0) {
            buffer_append_slice(&page->fields[i], text);
        }
    }
}

static bool read_page(struct slice xml, struct page *page) {
    bool is_valid = xml_visit(xml, on_element, page);
    for (unsigned i = 0; i < FIELDS; i++) {
        buffer_free(&page->fields[i]);
    }
    return is_valid && !page->has_invalid_file;
}

enum error_code s3_parse_object_list(struct slice xml, size_t skipped, struct store_list *list,
                                     struct s3_page_cursor *more, struct error *error) {
    struct buffer text = {0};
    struct page page = {.skipped = skipped, .files = list, .last_key = &more->last};
    page.is_encoded = xml_find(xml, "EncodingType", &text) && text.size > 0;
    text.size = 0;
    bool good = xml_find(xml, "IsTruncated", &text) && text.size > 0;
    more->is_cut = slice_equal_nocase(buffer_slice(&text), "true");
    more->token.size = 0;
    if (more->is_cut) {
        (void)xml_find(xml, "NextContinuationToken", &more->token);
    }
    good = good && xml_find(xml, "ListBucketResult", &text) && read_page(xml, &page);
    buffer_free(&text);
    return good ? ERROR_NONE
                : error_set(error, ERROR_IO,
                            "cannot parse the object listing that the S3 store returned");
}

size_t s3_parse_version_list(struct slice xml, struct s3_ids *noncurrent, struct s3_ids *markers) {
    struct page page = {.noncurrent = noncurrent, .markers = markers};
    (void)read_page(xml, &page);
    return page.n_queued;
}

size_t s3_parse_upload_list(struct slice xml, size_t skipped, const char *before,
                            struct s3_ids *uploads) {
    struct page page = {.skipped = skipped, .before = before, .uploads = uploads};
    (void)read_page(xml, &page);
    return page.n_queued;
}

bool s3_ids_next(struct s3_ids *ids, const char **key, const char **id) {
    if (ids->offset == ids->text.size) {
        return false;
    }
    *key = (const char *)ids->text.data + ids->offset;
    *id = *key + strlen(*key) + 1;
    ids->offset += strlen(*key) + strlen(*id) + 2;
    return true;
}
