#include "client/cli/export/resp_file.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdlib.h>

#include "base/assert.h"
#include "base/number.h"
#include "os/clock.h"
#include "protocol/resp.h"

enum { FLUSH_BYTES = 1024 * 1024, PENDING_MAX = 8 << 20, ID_SIZE = 48 };

struct pending_id {
    uint64_t time, sequence;
    bool needs_xdel;
};

/* Writes a command whose words are separated by spaces. Each ? stands for the next argument. */
static void put(struct resp_file *file, const char *words, const struct slice *arguments,
                size_t n_arguments) {
    struct buffer *out = &file->exporter->out;
    size_t count = 0, used = 0;
    for (struct slice rest = slice_of(words); rest.size > 0; count++) {
        (void)slice_cut(&rest, ' ');
    }
    resp_write_array(out, count);
    for (struct slice rest = slice_of(words); rest.size > 0;) {
        struct slice word = slice_cut(&rest, ' ');
        if (word.data[0] == '?') {
            ASSERT(used < n_arguments);
            word = arguments[used++];
        }
        resp_write_bulk(out, word);
    }
}
#define PUT(file, words, ...)                                                                      \
    put(file, words, (const struct slice[]){__VA_ARGS__},                                          \
        sizeof((const struct slice[]){__VA_ARGS__}) / sizeof(struct slice))

static struct slice format_number(char text[ID_SIZE], uint64_t number) {
    snprintf(text, ID_SIZE, "%" PRIu64, number);
    return slice_of(text);
}

/* --- streams ---------------------------------------------------------------------------------- */

struct stream {
    struct resp_file *file;
    struct slice key;
    struct buffer state; /* the "stream" element */
    uint64_t length;
    size_t next_pending;
    int code;
};

static struct pending_id parse_id(struct slice text) {
    struct pending_id id = {0};
    struct slice time = slice_cut(&text, '-');
    (void)number_take_digits(&time, &id.time);
    (void)number_take_digits(&text, &id.sequence);
    return id;
}

static int compare_ids(const void *first, const void *second) {
    const struct pending_id *a = first, *b = second;
    return a->time != b->time ? number_compare(&a->time, &b->time)
                              : number_compare(&a->sequence, &b->sequence);
}

static void flush_if_full(struct stream *stream) {
    struct exporter *exporter = stream->file->exporter;
    if (exporter->out.size >= FLUSH_BYTES) {
        stream->code =
            stream->code == EXIT_OK
                ? exporter->callbacks->write(exporter->data, buffer_slice(&exporter->out))
                : stream->code;
        exporter->out.size = 0;
    }
}

static void put_with_id(struct stream *stream, const char *words, const struct pending_id *id) {
    char text[ID_SIZE];
    snprintf(text, sizeof text, "%" PRIu64 "-%" PRIu64, id->time, id->sequence);
    PUT(stream->file, words, stream->key, slice_of(text));
    flush_if_full(stream);
}

/* Adds the placeholders that precede an entry, or all remaining ones if `entry` is NULL. Those
 * before the first entry are trimmed later, because XSETID cannot reset the highest deleted ID to
 * 0. */
static void put_placeholders(struct stream *stream, const struct pending_id *entry) {
    for (; stream->next_pending < stream->file->n_pending; stream->next_pending++) {
        struct pending_id *id = &stream->file->pending[stream->next_pending];
        int order = entry != NULL ? compare_ids(id, entry) : -1;
        if (order > 0) {
            return;
        }
        if (order < 0 && (stream->next_pending == 0 || compare_ids(id - 1, id) != 0)) {
            put_with_id(stream, "XADD ? ? deleted 1", id);
            id->needs_xdel = stream->length > 0;
        }
    }
}

static void put_entry(struct stream *stream, const struct element_view *entry) {
    struct buffer *out = &stream->file->exporter->out;
    const struct pending_id id = parse_id(entry->cells[1]);
    struct reader cells = reader_make(entry->encoded);
    put_placeholders(stream, &id);
    resp_write_array(out, 1 + (size_t)reader_u32(&cells));
    resp_write_bulk(out, slice_of("XADD"));
    resp_write_bulk(out, stream->key);
    for ((void)reader_bytes(&cells); cells.rest.size > 0;) {
        resp_write_bulk(out, reader_bytes(&cells));
    }
    stream->length++;
}

static void put_state(struct stream *stream) {
    struct slice encoded = buffer_slice(&stream->state);
    struct element_view state;
    (void)elements_next(&encoded, &state);
    PUT(stream->file, "XSETID ? ? ENTRIESADDED ? MAXDELETEDID ?", stream->key, state.cells[1],
        state.cells[2], state.cells[3]);
}

static void put_stream_element(struct stream *stream, const struct element_view *element) {
    struct resp_file *file = stream->file;
    const struct slice *cells = element->cells;
    if (element_is(element, "entry")) {
        put_entry(stream, element);
    } else if (element_is(element, "stream")) {
        buffer_assign(&stream->state, element->encoded);
        PUT(file, "XGROUP CREATE ? temporary 0 MKSTREAM", stream->key); /* It may stay empty. */
        PUT(file, "XGROUP DESTROY ? temporary", stream->key);
    } else if (element_is(element, "group")) {
        put_placeholders(stream, NULL);
        put_state(stream); /* A server may limit ENTRIESREAD to the entries added. */
        PUT(file, "XGROUP CREATE ? ? ? ENTRIESREAD ?", stream->key, cells[1], cells[2], cells[3]);
    } else if (element_is(element, "consumer")) {
        PUT(file, "XGROUP CREATECONSUMER ? ? ?", stream->key, cells[1], cells[2]);
    } else {
        PUT(file, "XCLAIM ? ? ? 0 ? TIME ? RETRYCOUNT ? FORCE JUSTID", stream->key, cells[1],
            cells[3], cells[2], cells[4], cells[5]);
    }
    flush_if_full(stream);
}

static int fail_spool(const struct resp_file *file) {
    return cli_fail(file->cli, EXIT_LOCAL_ERROR, "cannot use a temporary file in %s: %s",
                    file->scratch.path, strerror(errno));
}

static bool read_chunk(FILE *spool, struct buffer *chunk) {
    size_t size;
    chunk->size = 0;
    if (fread(&size, sizeof size, 1, spool) != 1) {
        return false;
    }
    buffer_reserve(chunk, size + 1);
    chunk->size = fread(chunk->data, 1, size, spool);
    return chunk->size == size;
}

static int put_stream(struct resp_file *file, struct slice key) {
    struct stream stream = {.file = file, .key = key};
    struct buffer chunk = {0};
    struct element_view element;
    char length[ID_SIZE];
    if (file->n_pending > 0) {
        qsort(file->pending, file->n_pending, sizeof *file->pending, compare_ids);
    }
    stream.code = fseek(file->spool, 0, SEEK_SET) == 0 ? EXIT_OK : fail_spool(file);
    for (uint64_t i = 0; i < file->n_spooled && stream.code == EXIT_OK; i++) {
        stream.code = read_chunk(file->spool, &chunk) ? EXIT_OK : fail_spool(file);
        for (struct slice rest = buffer_slice(&chunk);
             stream.code == EXIT_OK && elements_next(&rest, &element);) {
            put_stream_element(&stream, &element);
        }
    }
    for (size_t i = 0; i < file->n_pending; i++) {
        if (file->pending[i].needs_xdel) {
            put_with_id(&stream, "XDEL ? ?", &file->pending[i]);
        }
    }
    PUT(file, "XTRIM ? MAXLEN ?", key, format_number(length, stream.length));
    put_state(&stream);
    buffer_free(&stream.state);
    buffer_free(&chunk);
    return stream.code;
}

static int reset_spool(struct resp_file *file) {
    char path[PATH_MAX];
    file->n_spooled = 0;
    file->n_pending = 0;
    if (file->spool != NULL) {
        return fseek(file->spool, 0, SEEK_SET) == 0 ? EXIT_OK : fail_spool(file);
    }
    int code = scratch_open(file->cli, NULL, &file->scratch);
    if (code == EXIT_OK) {
        snprintf(path, sizeof path, "%s/stream", file->scratch.path);
        int handle = open(path, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
        file->spool = handle >= 0 ? fdopen(handle, "r+") : NULL;
        code = file->spool != NULL ? EXIT_OK : fail_spool(file);
        scratch_close(&file->scratch); /* The open file outlives its name. */
    }
    return code;
}

static int add_stream_chunk(struct resp_file *file, const struct entry *entry) {
    struct slice rest = entry->value;
    int code = entry->chunk.number == 0 ? reset_spool(file) : EXIT_OK;
    if (code != EXIT_OK) {
        return code;
    }
    if (fwrite(&rest.size, sizeof rest.size, 1, file->spool) != 1 ||
        (rest.size > 0 && fwrite(rest.data, rest.size, 1, file->spool) != 1)) {
        return fail_spool(file);
    }
    file->n_spooled++;
    for (struct element_view element; elements_next(&rest, &element);) {
        if (!element_is(&element, "pending")) {
            continue;
        }
        if (file->n_pending == PENDING_MAX) {
            return cli_fail(file->cli, EXIT_LOCAL_ERROR,
                            "--format resp allows at most %d pending entries in a stream",
                            PENDING_MAX);
        }
        ARRAY_GROW(file->pending, file->n_pending, file->capacity, 64);
        file->pending[file->n_pending++] = parse_id(element.cells[2]);
    }
    return entry->chunk.has_more ? EXIT_OK : put_stream(file, entry->key);
}

/* --- other types ------------------------------------------------------------------------------ */

static void put_elements(struct buffer *out, const struct entry *entry) {
    const struct element_type *type = entry->chunk.type;
    struct element_view element;
    resp_write_array(out, 2 + elements_measure(entry->value).n_cells);
    resp_write_bulk(out, slice_of(type->command));
    resp_write_bulk(out, entry->key);
    for (struct slice rest = entry->value; elements_next(&rest, &element);) {
        resp_write_bulk(out, element.cells[type->has_score]);
        if (type->n_cells == 2) {
            resp_write_bulk(out, element.cells[!type->has_score]);
        }
    }
}

int resp_file_add(struct resp_file *file, const struct entry *entry) {
    const struct chunk *chunk = &entry->chunk;
    uint64_t expires_ms = clock_wall_ms() + (uint64_t)entry->ttl_ms;
    char text[ENTRIES_LABEL_SIZE];
    int code = EXIT_OK;
    if (chunk->type != NULL && strcmp(chunk->type->name, "queue") == 0) {
        return cli_fail(file->cli, EXIT_LOCAL_ERROR,
                        "the key %s is a kv.queue, which Redis lacks; finish its jobs and delete "
                        "it, or choose other keys with --prefix",
                        entries_label(entry->key, text));
    }
    if (file->database != entry->database) {
        file->database = entry->database;
        PUT(file, "SELECT ?", format_number(text, entry->database));
    }
    if (chunk->type != NULL && (chunk->number == 0 || chunk->is_discarded)) {
        PUT(file, "DEL ?", entry->key);
    }
    if (chunk->type == NULL) {
        PUT(file, "SET ? ?", entry->key, entry->value);
    } else if (chunk->type->n_cells == 0 && !chunk->is_discarded) {
        code = add_stream_chunk(file, entry);
    } else if (entry->value.size > 0) {
        put_elements(&file->exporter->out, entry);
    }
    if (entry->ttl_ms > 0 && chunk_completes_key(chunk)) {
        PUT(file, "PEXPIREAT ? ?", entry->key,
            format_number(text, expires_ms < INT64_MAX ? expires_ms : INT64_MAX));
    }
    return code;
}

void resp_file_free(struct resp_file *file) {
    if (file->spool != NULL) {
        fclose(file->spool);
    }
    mem_free(file->pending);
}
