#include "node/machine/codec/project_name.h"

#include <string.h>

#include "base/assert.h"
#include "base/utf8.h"

enum { CHARACTER_BYTES = 4 };

static_assert(LIMIT_PROJECT_NAME == CHARACTER_BYTES * LIMIT_PROJECT_CHARACTERS,
              "every name of the longest characters fits");

static bool is_continuation(uint8_t byte) {
    return (byte & 0xc0) == 0x80;
}

__attribute__((noinline)) static enum error_code check_characters(struct slice name,
                                                                  struct error *error) {
    if (name.size == 0) {
        return error_set(error, ERROR_INVALID, "a project name must not be empty");
    }
    size_t characters = 0;
    for (size_t at = 0; at < name.size; characters++) {
        if (characters == LIMIT_PROJECT_CHARACTERS) {
            return error_set(error, ERROR_TOOBIG,
                             "project name of %zu bytes has more than %d characters", name.size,
                             LIMIT_PROJECT_CHARACTERS);
        }
        bool is_cut;
        size_t size = utf8_character_size(slice_make(name.data + at, name.size - at), &is_cut);
        if (size == 0) {
            return error_set(error, ERROR_INVALID, "project name is not UTF-8 at byte %zu", at + 1);
        }
        if (utf8_is_control(name.data + at)) {
            return error_set(error, ERROR_INVALID,
                             "project name contains a control character at byte %zu", at + 1);
        }
        at += size;
    }
    return ERROR_NONE;
}

/* Whether all four bytes are between 0x20 and 0x7e. */
static bool is_printable(uint32_t bytes) {
    return ((bytes | (bytes + 0x01010101U) | (bytes - 0x20202020U)) & 0x80808080U) == 0;
}

/* Every operation is decoded several times, so ASCII names are checked four bytes at a time. */
enum error_code project_name_check(struct slice name, struct error *error) {
    enum { STEP = sizeof(uint32_t) };
    bool is_plain = name.size >= STEP && name.size <= LIMIT_PROJECT_CHARACTERS &&
                    is_printable(bytes_get_u32(name.data + name.size - STEP));
    for (size_t at = 0; is_plain && at + STEP < name.size; at += STEP) {
        is_plain = is_printable(bytes_get_u32(name.data + at));
    }
    return is_plain ? ERROR_NONE : check_characters(name, error);
}

struct buffer project_of_scripts(struct slice project) {
    struct buffer name = {0};
    buffer_put_u8(&name, PROJECT_OF_SCRIPTS);
    buffer_append_slice(&name, project_owner(project));
    return name;
}

struct slice project_of_kind(enum project_kind kind, struct slice owner, unsigned database,
                             uint8_t bytes[PROJECT_NAME_MAX]) {
    ASSERT(database < DATABASE_NUMBERS && owner.size > 0 && owner.size <= LIMIT_PROJECT_NAME);
    const uint8_t prefix[] = {(uint8_t)kind, (uint8_t)database};
    size_t prefix_size = (project_kinds[kind].traits & KIND_NUMBERED) != 0 ? 2 : 1;
    memmove(bytes + prefix_size, owner.data, owner.size);
    memcpy(bytes, prefix, prefix_size);
    return slice_make(bytes, prefix_size + owner.size);
}

struct slice project_of_database(struct slice project, unsigned database,
                                 uint8_t bytes[PROJECT_NAME_MAX]) {
    struct slice owner = project_owner(project);
    return database == 0 ? owner : project_of_kind(PROJECT_OF_DATABASE, owner, database, bytes);
}

struct slice project_of_pages(struct slice database, uint8_t bytes[PROJECT_NAME_MAX]) {
    return project_of_kind(PROJECT_OF_PAGES, project_owner(database), project_database(database),
                           bytes);
}

struct slice project_replaced_by(struct slice name, uint8_t bytes[PROJECT_NAME_MAX]) {
    unsigned number = project_database(name);
    if (number < DATABASE_STAGED || number >= DATABASE_OF_LEASE) {
        return name;
    }
    struct slice database = project_of_database(name, number - DATABASE_STAGED, bytes);
    return name.data[0] == PROJECT_OF_PAGES ? project_of_pages(database, bytes) : database;
}

struct slice project_of_slot(unsigned slot, uint8_t bytes[PROJECT_OF_USAGE_SIZE]) {
    bytes[0] = PROJECT_OF_USAGE;
    bytes_put_u16(bytes + 1, (uint16_t)slot);
    return slice_make(bytes, PROJECT_OF_USAGE_SIZE);
}

struct slice project_of_usage(struct slice project, uint8_t bytes[PROJECT_OF_USAGE_SIZE]) {
    return project_of_slot(project_slot(project), bytes);
}

struct project_label project_label(struct slice name) {
    struct project_label label;
    name = project_kind_of(name) == PROJECT_OF_USAGE ? slice_of("(usage records)") : name;
    name = project_name_has_trait(name, KIND_NUMBERED) ? project_owner(name) : name;
    size_t most = sizeof label.text - sizeof "...";
    size_t size = name.size;
    if (size > most) {
        size = most;
        while (size > 0 && is_continuation(name.data[size])) {
            size--;
        }
    }
    if (size > 0) {
        memcpy(label.text, name.data, size);
    }
    bool is_cut = size < name.size;
    memcpy(label.text + size, is_cut ? "..." : "", is_cut ? sizeof "..." : 1);
    return label;
}
