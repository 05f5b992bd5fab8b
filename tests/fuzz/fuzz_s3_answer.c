/* What a store answers, which may be anything: whatever it says, there are names without NUL or an
 * error. */
#include <stdlib.h>

#include "backup/store/s3_answer.h"
#include "backup/store/xml.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct store_list list = {0};
    struct s3_page_cursor more = {.is_cut = false};
    struct buffer text = {0};
    struct s3_ids ids = {0};
    const char *key;
    const char *id;
    struct error error = {0};
    size_t skipped = size > 0 ? data[0] % 4 : 0;
    if (s3_parse_object_list(slice_make(data, size), skipped, &list, &more, &error) != ERROR_NONE &&
        error.message[0] == '\0') {
        abort();
    }
    for (size_t i = 0; i < list.n; i++) {
        if (list.entries[i].name[0] == '\0') {
            abort();
        }
    }
    (void)xml_find(slice_make(data, size), "Code", &text);
    (void)s3_classify_response(size > 0 ? 100 + 4 * data[0] : 0, slice_make(data, size));
    (void)s3_parse_version_list(slice_make(data, size), &ids, &ids);
    (void)s3_parse_upload_list(slice_make(data, size), skipped, "2026", &ids);
    while (s3_ids_next(&ids, &key, &id)) {
        if (key[0] == '\0' || id[0] == '\0') {
            abort();
        }
    }
    buffer_free(&more.token);
    buffer_free(&more.last);
    buffer_free(&text);
    buffer_free(&ids.text);
    store_list_free(&list);
    return 0;
}
