/* A file of archived entries, which may come from anywhere: whatever it holds, reading ends with a
 * message or with entries that lie within the file; and what is read writes the same file. */
#include <stdlib.h>

#include "backup/format/archive.h"
#include "base/mem.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check(bool holds) {
    if (!holds) {
        abort();
    }
}

static void read_entries(struct slice entries) {
    struct reader reader = reader_make(entries);
    struct archive_entry entry;
    struct error error = {0};
    while (reader.rest.size > 0) {
        if (archive_next_entry(&reader, &entry, &error) != ERROR_NONE) {
            check(error.message[0] != '\0');
            return;
        }
        check(entry.payload.size == 0 ||
              (entry.payload.data >= entries.data &&
               entry.payload.data + entry.payload.size <= entries.data + entries.size));
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct archive_file *file = mem_alloc(sizeof *file);
    struct error error = {0};
    struct buffer again = {0};
    read_entries(slice_make(data, size)); /* without the head's checksum in front */
    if (archive_read(slice_make(data, size), file, &error) != ERROR_NONE) {
        check(error.message[0] != '\0');
    } else {
        for (unsigned i = 0; i < file->n_shards; i++) {
            read_entries(file->parts[i].entries);
        }
        archive_write(file, &again);
        check(slice_equal(buffer_slice(&again), slice_make(data, size)));
    }
    buffer_free(&again);
    mem_free(file);
    return 0;
}
