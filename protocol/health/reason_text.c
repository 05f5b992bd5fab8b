/* Renders reasons as text and as JSON. */
#include <inttypes.h>
#include <stdio.h>

#include "base/assert.h"
#include "base/json.h"
#include "protocol/health/reason.h"

enum { IDS_SHOWN = 10 };

static const struct parameter {
    enum { NUMBER, SECONDS, TEXT, IDS } type;
    const char *name;
    size_t offset;
} parameters[] = {
#define AT(member) #member, offsetof(struct reason, member)
    {NUMBER, AT(node)},     {NUMBER, AT(peer)},    {NUMBER, AT(shard)},    {NUMBER, AT(child)},
    {NUMBER, AT(count)},    {NUMBER, AT(total)},   {NUMBER, AT(limit)},    {NUMBER, AT(level)},
    {NUMBER, AT(bytes)},    {NUMBER, AT(entries)}, {SECONDS, AT(seconds)}, {TEXT, AT(name)},
    {TEXT, AT(detail)},     {IDS, AT(nodes)},      {IDS, AT(shards)},      {NUMBER, AT(entry)},
    {NUMBER, AT(operation)}};

/* One pass over the template produces all three forms. */
struct rendering {
    struct buffer text, tag, json;
    bool is_plural;
};

static void put_duration(struct buffer *out, uint64_t seconds) {
    static const char *const names[] = {"s", "minutes", "hours", "days"};
    static const uint64_t units[] = {1, 60, 3600, 86400};
    unsigned i = 0;
    while (i < 3 && seconds >= 2 * units[i + 1]) {
        i++;
    }
    buffer_printf(out, "%" PRIu64 " %s", seconds / units[i], names[i]);
}

/* "node 2", "shards 1, 4 and 7" or "shards 1, ..., 10 and 240 more". JSON has the whole list. */
static void put_ids(struct rendering *to, const char *plural, const struct reason_ids *list) {
    to->is_plural = list->n != 1 || list->is_all;
    buffer_printf(&to->text, "%s%.*s", list->is_all ? "all " : "",
                  (int)strlen(plural) - !to->is_plural, plural);
    json_open(&to->json, plural, '[');
    for (unsigned i = 0; i < list->n; i++) {
        const char *separator = i == 0 ? "" : i + 1 == list->n ? " and" : ",";
        json_put_unsigned(&to->json, NULL, list->ids[i]);
        if (!list->is_all && i < IDS_SHOWN) {
            buffer_printf(&to->text, "%s %" PRIu64, separator, list->ids[i]);
        } else if (!list->is_all && i == IDS_SHOWN) {
            buffer_printf(&to->text, " and %u more", list->n - i);
        }
    }
    json_close(&to->json, ']');
}

static void put_parameter(struct rendering *to, const struct reason *reason, struct slice name) {
    const struct parameter *parameter = parameters;
    while (!slice_equal(name, slice_of(parameter->name))) {
        parameter++;
        ASSERT(parameter < parameters + sizeof parameters / sizeof parameters[0]);
    }
    const void *value = (const char *)reason + parameter->offset;
    if (parameter->type == IDS) {
        put_ids(to, parameter->name, value);
    } else if (parameter->type == TEXT) {
        struct slice text = reason_strip_tag(*(const char *const *)value);
        buffer_append_slice(&to->text, text);
        json_put_message(&to->json, parameter->name, text);
    } else {
        uint64_t number = *(const uint64_t *)value;
        bool is_replica = value == &reason->node && reason->is_of_read_replica;
        buffer_printf(&to->tag, " %s=%" PRIu64, parameter->name, number);
        json_put_unsigned(&to->json, parameter->name, number);
        if (parameter->type == SECONDS) {
            put_duration(&to->text, number);
        } else {
            buffer_printf(&to->text, "%" PRIu64 "%s", number, is_replica ? " (read replica)" : "");
        }
    }
}

static struct rendering render(const struct reason *reason) {
    struct rendering to = {0};
    buffer_printf(&to.tag, " [%s", reason_table[reason->code].code);
    json_open(&to.json, NULL, '{');
    for (const char *at = reason_table[reason->code].text; *at != '\0'; at++) {
        size_t size = *at == '{' ? strcspn(at, "}") : 0;
        if (size == 0) {
            buffer_append(&to.text, at, 1);
        } else if (strncmp(at, "{is|are}", size) == 0) {
            buffer_append_slice(&to.text, slice_of(to.is_plural ? "are" : "is"));
        } else {
            put_parameter(&to, reason, slice_make(at + 1, size - 1));
        }
        at += size;
    }
    if (reason->n_more > 0) {
        buffer_printf(&to.text, " (and %u more)", reason->n_more);
    }
    buffer_put_u8(&to.text, '\0');
    buffer_put_u8(&to.tag, ']');
    json_close(&to.json, '}');
    return to;
}

static void release(struct rendering *rendering) {
    buffer_free(&rendering->text);
    buffer_free(&rendering->tag);
    buffer_free(&rendering->json);
}

void reason_format(const struct reason *reason, bool has_tag, char *text, size_t size) {
    struct rendering parts = render(reason);
    size_t tag_size = has_tag ? parts.tag.size : 0;
    ASSERT(tag_size < size);
    snprintf(text, size, "%.*s%.*s", (int)(size - 1 - tag_size), (const char *)parts.text.data,
             (int)tag_size, (const char *)parts.tag.data);
    release(&parts);
}

void reason_put_json(const struct reason *reason, struct buffer *out) {
    struct rendering parts = render(reason);
    json_put_text(out, "code", reason_table[reason->code].code);
    if (reason->cause != REASON_NONE) {
        json_put_text(out, "cause", reason_table[reason->cause].code);
    }
    json_put_name(out, "parameters");
    buffer_append_slice(out, buffer_slice(&parts.json));
    json_put_message(out, "text", slice_of((const char *)parts.text.data));
    release(&parts);
}

enum error_code reason_refuse(struct error *error, const struct reason *reason) {
    char text[REASON_WIRE_SIZE];
    enum error_code code = reason_table[reason->code].error;
    reason_format(reason, true, text, sizeof text);
    return error_set(error, code != ERROR_NONE ? code : ERROR_INVALID, "%s", text);
}
