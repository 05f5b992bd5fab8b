/* Recognizes API responses that would otherwise be imported as a few meaningless keys. They are
 * refused rather than converted, because a response may be one page of many or omit the values, and
 * etcd does not include the TTL of a lease. */
#include <ctype.h>

#include "formats/entries_internal.h"

/* A '#' in the prefix matches a number, which may be quoted. */
static bool starts_ignoring_space(struct slice text, const char *prefix) {
    for (size_t i = 0; i < text.size && *prefix != '\0'; i++) {
        uint8_t byte = text.data[i];
        if (isspace(byte) || (*prefix == '#' && (isdigit(byte) || byte == '"'))) {
            continue;
        }
        prefix += *prefix == '#';
        if (byte != (uint8_t)*prefix++) {
            return false;
        }
    }
    return *prefix == '\0';
}

/* Tools that sort the fields put "count" first. */
static bool is_etcd(struct slice text) {
    return (starts_ignoring_space(text, "{\"header\":{\"cluster_id\":") ||
            starts_ignoring_space(text, "{\"count\":#,\"header\":{\"cluster_id\":")) &&
           slice_contains(text, "\"member_id\"");
}

/* An export may hold a key named "header" or "entries". Unlike a compact or a pretty-printed
 * response, it has a line break before each key and none after the value's opening bracket. */
static bool is_export(struct slice text) {
    return slice_contains(text, "\n  \"header\": {\"") ||
           slice_contains(text, "{\n  \"entries\": [{");
}

const char *entries_response_advice(struct slice text) {
    if (is_export(text)) {
        return NULL;
    }
    if (is_etcd(text)) {
        return "this is output of etcd. To import its keys without their leases: jq '.kvs | "
               "map({key_base64: .key, value_base64: (.value // \"\")})' FILE | invoke-kv import";
    }
    if (starts_ignoring_space(text, "{\"action\":\"get\",\"node\":{")) {
        return "this is output of the etcd v2 API. To import its keys without their TTLs: jq '[.. "
               "| objects | select(.value) | {key, value}]' FILE | invoke-kv import";
    }
    if (starts_ignoring_space(text, "{\"entries\":[{\"key") &&
        slice_contains(text, "\"version\"") && slice_contains(text, "\"ttl_ms\"")) {
        return "this is a page of keys from the HTTP API. To import them: jq .entries FILE | "
               "invoke-kv import";
    }
    return NULL;
}
