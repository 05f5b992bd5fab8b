/* Deletes objects. A versioned bucket only hides a deleted object behind a delete marker, so the
 * old versions and markers are deleted too. If that is refused, store_unreclaimed_warning() reports
 * why. */
#include <stdio.h>

#include "backup/store/s3_answer.h"
#include "backup/store/s3_internal.h"
#include "backup/store/xml.h"
#include "base/mem.h"

enum { DELETE_BATCH_MAX = 1000 /* maximum objects per DeleteObjects request */ };

/* --- versions --------------------------------------------------------------------------------- */

/* The object versions for the next DeleteObjects request. */
struct delete_batch {
    struct buffer xml;
    unsigned n;
};

static void put_escaped(struct buffer *out, const char *text) {
    for (; *text != '\0'; text++) {
        if (*text == '&' || *text == '<' || *text == '>') {
            buffer_printf(out, "&#%d;", *text);
        } else {
            buffer_append(out, text, 1);
        }
    }
}

static void add_to_batch(struct delete_batch *delete_batch, const char *name, const char *id) {
    buffer_printf(&delete_batch->xml, "<Object><Key>");
    put_escaped(&delete_batch->xml, name);
    buffer_printf(&delete_batch->xml, "</Key><VersionId>");
    put_escaped(&delete_batch->xml, id);
    buffer_printf(&delete_batch->xml, "</VersionId></Object>");
    delete_batch->n++;
}

/* DeleteObjects reports per-object errors in the body of a successful response. */
static enum error_code check_removed(const struct http_answer *answer, struct error *error) {
    struct buffer refused = {0};
    struct buffer reason = {0};
    bool good = !xml_find(buffer_slice(&answer->answer), "Error", &refused);
    if (!good) {
        (void)xml_find(buffer_slice(&answer->answer), "Code", &reason);
        (void)error_set(error, ERROR_NOPERM, "%.*s", (int)reason.size, (const char *)reason.data);
    }
    buffer_free(&refused);
    buffer_free(&reason);
    return good ? ERROR_NONE : ERROR_NOPERM;
}

static enum error_code send_delete_batch(const struct store *store,
                                         struct delete_batch *delete_batch, struct error *error) {
    struct buffer body = {0};
    struct http_answer answer;
    if (delete_batch->n == 0) {
        return ERROR_NONE;
    }
    buffer_printf(&body, "<Delete><Quiet>true</Quiet>");
    buffer_append_slice(&body, buffer_slice(&delete_batch->xml));
    buffer_printf(&body, "</Delete>");
    struct s3_call call = {.method = "POST", .query = "delete=", .body = buffer_slice(&body)};
    enum error_code code = s3_send(store, &call, &answer, error);
    if (code == ERROR_NONE) {
        code = check_removed(&answer, error);
        buffer_free(&answer.answer);
    }
    delete_batch->n = 0;
    delete_batch->xml.size = 0;
    buffer_free(&body);
    return code;
}

static enum error_code remove_ids(const struct store *store, struct s3_ids *ids,
                                  struct error *error) {
    struct delete_batch delete_batch = {.n = 0};
    const char *key;
    const char *id;
    enum error_code code = ERROR_NONE;
    while (code == ERROR_NONE && s3_ids_next(ids, &key, &id)) {
        add_to_batch(&delete_batch, key, id);
        code = delete_batch.n == DELETE_BATCH_MAX ? send_delete_batch(store, &delete_batch, error)
                                                  : code;
    }
    code = code == ERROR_NONE ? send_delete_batch(store, &delete_batch, error) : code;
    buffer_free(&delete_batch.xml);
    return code;
}

struct obsolete {
    struct s3_ids versions;
    struct s3_ids delete_markers;
};

static size_t collect_obsolete(void *data, struct slice xml) {
    struct obsolete *obsolete = data;
    return s3_parse_version_list(xml, &obsolete->versions, &obsolete->delete_markers);
}

/* Delete markers are removed last, and only after a complete listing: without its marker, a
 * remaining version would become the current object again. */
static enum error_code remove_obsolete(const struct store *store, const char *prefix,
                                       struct error *error) {
    struct obsolete obsolete = {.versions = {.offset = 0}};
    enum error_code code =
        s3_list_pages(store, S3_VERSIONS, prefix, collect_obsolete, &obsolete, error);
    code = code == ERROR_NONE ? remove_ids(store, &obsolete.versions, error) : code;
    code = code == ERROR_NONE ? remove_ids(store, &obsolete.delete_markers, error) : code;
    buffer_free(&obsolete.versions.text);
    buffer_free(&obsolete.delete_markers.text);
    return code;
}

/* ---- versions that cannot be deleted ---- */

/* Returns true if a lifecycle rule expires old versions. Returns false if the rules cannot be read,
 * which needs its own permission. */
static bool has_lifecycle_rule(const struct store *store) {
    struct s3_call call = {.method = "GET", .query = "lifecycle="};
    struct http_answer answer;
    struct buffer rule = {0};
    if (s3_send(store, &call, &answer, NULL) != ERROR_NONE) {
        return false;
    }
    bool found = xml_find(buffer_slice(&answer.answer), "NoncurrentVersionExpiration", &rule);
    buffer_free(&rule);
    buffer_free(&answer.answer);
    return found;
}

static void warn_of_retained_versions(const struct store *store, const struct error *error) {
    struct s3 *s3 = store->data;
    if (!has_lifecycle_rule(store)) {
        snprintf(s3->unreclaimed_warning, sizeof s3->unreclaimed_warning,
                 "bucket %s retains old versions of deleted files: allow s3:ListBucketVersions and "
                 "s3:DeleteObjectVersion, or give the bucket a lifecycle rule with "
                 "NoncurrentVersionExpiration (%.*s)",
                 store->target.bucket, 200, error->message);
    }
    s3->cannot_delete_versions = true;
}

enum error_code s3_delete_old_versions(struct store *store, const char *prefix,
                                       struct error *error) {
    const struct s3 *s3 = store->data;
    struct error why = {0};
    if (!s3->keeps_versions || s3->cannot_delete_versions) {
        return ERROR_NONE;
    }
    enum error_code code = remove_obsolete(store, prefix, &why);
    if (code == ERROR_NONE || code == ERROR_IO) {
        return code == ERROR_NONE ? code : error_set(error, code, "%s", why.message);
    }
    warn_of_retained_versions(store, &why);
    return ERROR_NONE;
}

/* --- files ------------------------------------------------------------------------------------ */

static char *common_prefix(const struct store_list *files) {
    char *prefix = mem_strdup(files->entries[0].name);
    for (size_t i = 1; i < files->n; i++) {
        size_t same = 0;
        while (prefix[same] != '\0' && prefix[same] == files->entries[i].name[same]) {
            same++;
        }
        prefix[same] = '\0';
    }
    return prefix;
}

enum error_code s3_remove(struct store *store, const struct store_list *files,
                          struct error *error) {
    enum error_code code = ERROR_NONE;
    for (size_t i = 0; i < files->n && code == ERROR_NONE; i++) {
        struct s3_call call = {
            .method = "DELETE", .name = files->entries[i].name, .query = "", .is_cleanup = true};
        code = s3_send_ignoring_body(store, &call, error);
        code = code == ERROR_MISSING ? ERROR_NONE : code;
    }
    if (code == ERROR_NONE) {
        char *prefix = common_prefix(files);
        code = s3_delete_old_versions(store, prefix, error);
        mem_free(prefix);
    }
    return code;
}
