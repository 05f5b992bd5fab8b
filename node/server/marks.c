#include "node/server/marks.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

uint64_t marks_directory(const char *address) {
    const char *mark = address != NULL ? strchr(address, '@') : NULL;
    return mark != NULL ? strtoull(mark + 1, NULL, 16) : 0;
}

/* REPLICAS:SHARDS:ZONE */
static void read_place(const char *text, struct marks *marks) {
    char *end;
    marks->is_placed = true;
    marks->replicas = (unsigned)strtoul(text, &end, 10);
    marks->shards.bits = *end == ':' ? strtoull(end + 1, &end, 16) : 0;
    snprintf(marks->zone, sizeof marks->zone, "%s", *end == ':' ? end + 1 : "");
}

struct marks marks_read(const char *address) {
    struct marks marks = {.directory = marks_directory(address)};
    if (address == NULL) {
        return marks;
    }
    const char *number = strchr(address, '#');
    const char *behind = address + strcspn(address, "@~!<=");
    const char *place = strchr(behind, '=');
    marks.head = slice_make(address, (size_t)(behind - address));
    marks.membership = number != NULL ? strtoull(number + 1, NULL, 10) : 0;
    marks.is_reader = strchr(behind, '~') != NULL;
    marks.is_leaving = strchr(behind, '!') != NULL;
    marks.is_drained = strchr(behind, '<') != NULL;
    if (place != NULL) {
        read_place(place + 1, &marks);
    }
    return marks;
}

void marks_write(const struct marks *marks, char address[MARKS_ADDRESS_SIZE]) {
    enum { HEAD_MAX = CONFIG_HOST_SIZE + 32 };
    char directory[24] = "";
    char place[CONFIG_NAME_SIZE + 32] = "";
    if (marks->directory != 0) {
        snprintf(directory, sizeof directory, "@%016" PRIx64, marks->directory);
    }
    if (marks->is_placed) {
        snprintf(place, sizeof place, "=%u:%" PRIx64 ":%s", marks->replicas, marks->shards.bits,
                 marks->zone);
    }
    snprintf(address, MARKS_ADDRESS_SIZE, "%.*s%s%s%s%s%s",
             marks->head.size < HEAD_MAX ? (int)marks->head.size : HEAD_MAX,
             (const char *)marks->head.data, directory, marks->is_reader ? "~" : "",
             marks->is_leaving ? "!" : "", marks->is_drained ? "<" : "", place);
}

void marks_begin(const struct config_node *node, uint64_t membership,
                 char address[MARKS_ADDRESS_SIZE]) {
    config_format_address(&node->peer, address, MARKS_ADDRESS_SIZE);
    size_t size = strlen(address);
    snprintf(address + size, MARKS_ADDRESS_SIZE - size, "#%" PRIu64 "%s", membership,
             node->role == CONFIG_ROLE_READER ? "~" : "");
}
