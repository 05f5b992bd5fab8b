#include "node/cluster/view/marks.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/number.h"

/* This runs for every Raft message, where strtoull() would take 4% of the cost of a request. */
uint64_t marks_directory(const char *address) {
    const char *mark = address != NULL ? strchr(address, '@') : NULL;
    if (mark == NULL) {
        return 0;
    }
    uint64_t directory = 0;
    for (int digit; (digit = number_hex_digit((uint8_t)mark[1])) >= 0; mark++) {
        directory = directory << 4 | (uint64_t)digit;
    }
    return directory;
}

enum { WORD_DIGITS = 16, SHARDS_DIGITS = LIMIT_SHARDS / 4 };

/* One hexadecimal number with a bit for each shard. Returns what is behind it. */
static const char *read_shards(const char *text, struct shard_set *shards) {
    size_t n = 0;
    while (number_hex_digit((uint8_t)text[n]) >= 0) {
        n++;
    }
    for (unsigned i = 0; i < n && i < SHARDS_DIGITS; i++) {
        uint64_t digit = (uint64_t)number_hex_digit((uint8_t)text[n - 1 - i]);
        unsigned word = i / WORD_DIGITS;
        shard_set_put_word(shards, word, shards->words[word] | digit << i % WORD_DIGITS * 4);
    }
    return text + n;
}

static void write_shards(const struct shard_set *shards, char text[SHARDS_DIGITS + 1]) {
    unsigned i = SHARD_SET_WORDS - 1;
    while (i > 0 && shards->words[i] == 0) {
        i--;
    }
    text += snprintf(text, WORD_DIGITS + 1, "%" PRIx64, shards->words[i]);
    while (i-- > 0) {
        text += snprintf(text, WORD_DIGITS + 1, "%016" PRIx64, shards->words[i]);
    }
}

/* REPLICAS:SHARDS:ZONE */
static void read_placement(const char *text, struct marks *marks) {
    char *end;
    marks->replicas = (unsigned)strtoul(text, &end, 10);
    const char *zone = *end == ':' ? read_shards(end + 1, &marks->shards) : end;
    snprintf(marks->zone, sizeof marks->zone, "%s", *zone == ':' ? zone + 1 : "");
}

struct marks marks_read_member(const char *address) {
    struct marks marks = {.directory = marks_directory(address)};
    if (address == NULL) {
        return marks;
    }
    const char *number = strchr(address, '#');
    const char *behind = address + strcspn(address, "@~!<=");
    marks.head = slice_make(address, (size_t)(behind - address));
    marks.membership = number != NULL ? strtoull(number + 1, NULL, 10) : 0;
    marks.is_reader = strchr(behind, '~') != NULL;
    marks.is_leaving = strchr(behind, '!') != NULL;
    marks.is_drained = strchr(behind, '<') != NULL;
    marks.is_placed = strchr(behind, '=') != NULL;
    return marks;
}

struct marks marks_read(const char *address) {
    struct marks marks = marks_read_member(address);
    if (marks.is_placed) {
        read_placement(strchr(address, '=') + 1, &marks);
    }
    return marks;
}

void marks_write(const struct marks *marks, char address[MARKS_ADDRESS_SIZE]) {
    enum { HEAD_MAX = CONFIG_HOST_SIZE + 32 };
    char directory[24] = "";
    char shards[SHARDS_DIGITS + 1];
    char place[CONFIG_NAME_SIZE + SHARDS_DIGITS + 16] = "";
    if (marks->directory != 0) {
        snprintf(directory, sizeof directory, "@%016" PRIx64, marks->directory);
    }
    if (marks->is_placed) {
        write_shards(&marks->shards, shards);
        snprintf(place, sizeof place, "=%u:%s:%s", marks->replicas, shards, marks->zone);
    }
    snprintf(address, MARKS_ADDRESS_SIZE, "%.*s%s%s%s%s%s",
             marks->head.size < HEAD_MAX ? (int)marks->head.size : HEAD_MAX,
             (const char *)marks->head.data, directory, marks->is_reader ? "~" : "",
             marks->is_leaving ? "!" : "", marks->is_drained ? "<" : "", place);
}

void marks_write_new_member(const struct config_node *node, uint64_t membership,
                            char address[MARKS_ADDRESS_SIZE]) {
    config_format_address(&node->peer, address, MARKS_ADDRESS_SIZE);
    size_t size = strlen(address);
    snprintf(address + size, MARKS_ADDRESS_SIZE - size, "#%" PRIu64 "%s", membership,
             node->role == CONFIG_ROLE_READER ? "~" : "");
}
