/* Removing. A bucket that keeps versions only hides what is removed, behind a marker: the versions
 * go as well, and then the markers, or the store says why they stay. */
#include <stdio.h>

#include "base/mem.h"
#include "store/s3_answer.h"
#include "store/s3_internal.h"

enum { AT_ONCE = 1000 /* that one request may remove */ };

/* --- versions --------------------------------------------------------------------------------- */

/* What the next request removes. */
struct doomed {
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

static void doom(struct doomed *doomed, const char *name, const char *id) {
    buffer_printf(&doomed->xml, "<Object><Key>");
    put_escaped(&doomed->xml, name);
    buffer_printf(&doomed->xml, "</Key><VersionId>");
    put_escaped(&doomed->xml, id);
    buffer_printf(&doomed->xml, "</VersionId></Object>");
    doomed->n++;
}

/* The store answers well, and then tells what it refused. */
static enum error_code check_removed(const struct http_answer *answer, struct error *error) {
    struct buffer refused = {0};
    struct buffer reason = {0};
    bool good = !s3_answer_text(buffer_slice(&answer->answer), "Error", &refused);
    if (!good) {
        (void)s3_answer_text(buffer_slice(&answer->answer), "Code", &reason);
        (void)error_set(error, ERROR_NOPERM, "%.*s", (int)reason.size, (const char *)reason.data);
    }
    buffer_free(&refused);
    buffer_free(&reason);
    return good ? ERROR_NONE : ERROR_NOPERM;
}

static enum error_code remove_doomed(const struct store *store, struct doomed *doomed,
                                     struct error *error) {
    struct buffer body = {0};
    struct http_answer answer;
    if (doomed->n == 0) {
        return ERROR_NONE;
    }
    buffer_printf(&body, "<Delete><Quiet>true</Quiet>");
    buffer_append_slice(&body, buffer_slice(&doomed->xml));
    buffer_printf(&body, "</Delete>");
    struct s3_call call = {.method = "POST", .query = "delete=", .body = buffer_slice(&body)};
    enum error_code code = s3_ask(store, &call, &answer, error);
    if (code == ERROR_NONE) {
        code = check_removed(&answer, error);
        buffer_free(&answer.answer);
    }
    doomed->n = 0;
    doomed->xml.size = 0;
    buffer_free(&body);
    return code;
}

/* Versions of files whose names begin so. */
struct versions {
    const struct store *store;
    const char *prefix;
    struct buffer name;    /* where the list goes on; empty: at its beginning */
    struct buffer version; /* ... and this one of that name */
    bool is_cut;
};

static void put_text(struct buffer *to, const char *name, const struct buffer *text) {
    if (text->size > 0) {
        buffer_printf(to, "%s", name);
        s3_encode((const char *)text->data, false, to);
    }
}

static enum error_code ask_versions(struct versions *versions, struct http_answer *answer,
                                    struct error *error) {
    struct buffer query = {0};
    put_text(&query, "key-marker=", &versions->name);
    buffer_printf(&query, "%sprefix=", query.size > 0 ? "&" : "");
    s3_encode(versions->store->place.path, false, &query);
    s3_encode(versions->prefix, false, &query);
    put_text(&query, "&version-id-marker=", &versions->version);
    buffer_printf(&query, "&versions=");
    buffer_append(&query, "", 1);
    struct s3_call call = {.method = "GET", .query = (const char *)query.data};
    enum error_code code = s3_ask(versions->store, &call, answer, error);
    buffer_free(&query);
    return code;
}

/* False: the list says that it goes on, but not where, or where it already was. */
static bool move_on(struct versions *versions, struct slice xml) {
    struct buffer cut = {0};
    struct buffer name = {0};
    struct buffer version = {0};
    (void)s3_answer_text(xml, "IsTruncated", &cut);
    (void)s3_answer_text(xml, "NextKeyMarker", &name);
    (void)s3_answer_text(xml, "NextVersionIdMarker", &version);
    buffer_append(&name, "", name.size > 0);
    buffer_append(&version, "", version.size > 0);
    versions->is_cut = slice_equal_nocase(buffer_slice(&cut), "true");
    bool moves =
        name.size > 0 && (!slice_equal(buffer_slice(&name), buffer_slice(&versions->name)) ||
                          !slice_equal(buffer_slice(&version), buffer_slice(&versions->version)));
    buffer_free(&cut);
    buffer_free(&versions->name);
    buffer_free(&versions->version);
    versions->name = name;
    versions->version = version;
    return moves || !versions->is_cut;
}

/* Removes what one answer tells of a kind, "Version" or "DeleteMarker", and is no file. */
static enum error_code remove_listed(const struct versions *versions, struct slice xml,
                                     const char *kind, struct error *error) {
    struct doomed doomed = {.n = 0};
    struct buffer name = {0};
    struct buffer id = {0};
    bool is_latest;
    bool is_marker = strcmp(kind, "DeleteMarker") == 0;
    enum error_code code = ERROR_NONE;
    while (code == ERROR_NONE && s3_answer_version(&xml, kind, &name, &id, &is_latest)) {
        if (is_marker || !is_latest) {
            doom(&doomed, (const char *)name.data, (const char *)id.data);
        }
        code = doomed.n == AT_ONCE ? remove_doomed(versions->store, &doomed, error) : code;
    }
    code = code == ERROR_NONE ? remove_doomed(versions->store, &doomed, error) : code;
    buffer_free(&doomed.xml);
    buffer_free(&name);
    buffer_free(&id);
    return code;
}

/* The marker of a file goes last: without it the version before would be the file again. *is_done:
 * the markers went, too, since one answer had all. */
static enum error_code remove_kind(const struct store *store, const char *prefix, const char *kind,
                                   bool *is_done, struct error *error) {
    struct versions versions = {.store = store, .prefix = prefix};
    enum error_code code;
    unsigned n = 0;
    do {
        struct http_answer answer;
        code = ask_versions(&versions, &answer, error);
        if (code != ERROR_NONE) {
            break;
        }
        struct slice xml = buffer_slice(&answer.answer);
        code = remove_listed(&versions, xml, kind, error);
        if (code == ERROR_NONE && !move_on(&versions, xml)) {
            code = error_set(error, ERROR_IO, "%s: the store's list of versions does not end",
                             store->place.endpoint);
        }
        *is_done = ++n == 1 && !versions.is_cut;
        code = code == ERROR_NONE && *is_done ? remove_listed(&versions, xml, "DeleteMarker", error)
                                              : code;
        buffer_free(&answer.answer);
    } while (code == ERROR_NONE && versions.is_cut);
    buffer_free(&versions.name);
    buffer_free(&versions.version);
    return code;
}

/* --- why they stay ---------------------------------------------------------------------------- */

/* A rule of the bucket that removes them later. Not everybody may read the rules. */
static bool has_rule(const struct store *store) {
    struct s3_call call = {.method = "GET", .query = "lifecycle="};
    struct http_answer answer;
    struct buffer rule = {0};
    if (s3_ask(store, &call, &answer, NULL) != ERROR_NONE) {
        return false;
    }
    bool found = s3_answer_text(buffer_slice(&answer.answer), "NoncurrentVersionExpiration", &rule);
    buffer_free(&rule);
    buffer_free(&answer.answer);
    return found;
}

static void explain(const struct store *store, const struct error *error) {
    struct s3 *s3 = store->data;
    if (!has_rule(store)) {
        snprintf(s3->kept, sizeof s3->kept,
                 "bucket %s keeps versions of what is removed, and they stay: allow "
                 "s3:ListBucketVersions and s3:DeleteObjectVersion, or give the bucket a lifecycle "
                 "rule with NoncurrentVersionExpiration (%.*s)",
                 store->place.bucket, 200, error->message);
    }
    s3->versions_stay = true;
}

enum error_code s3_drop_versions(struct store *store, const char *prefix, struct error *error) {
    const struct s3 *s3 = store->data;
    struct error why = {0};
    bool is_done = false;
    if (!s3->keeps_versions || s3->versions_stay) {
        return ERROR_NONE;
    }
    enum error_code code = remove_kind(store, prefix, "Version", &is_done, &why);
    if (code == ERROR_NONE && !is_done) {
        code = remove_kind(store, prefix, "DeleteMarker", &is_done, &why);
    }
    if (code == ERROR_NONE || code == ERROR_IO) {
        return code == ERROR_NONE ? code : error_set(error, code, "%s", why.message);
    }
    explain(store, &why);
    return ERROR_NONE;
}

/* --- files ------------------------------------------------------------------------------------ */

/* What the names begin with, all of them. */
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
            .method = "DELETE", .name = files->entries[i].name, .query = "", .tidies = true};
        code = s3_tell(store, &call, error);
        code = code == ERROR_MISSING ? ERROR_NONE : code;
    }
    if (code == ERROR_NONE) {
        char *prefix = common_prefix(files);
        code = s3_drop_versions(store, prefix, error);
        mem_free(prefix);
    }
    return code;
}
