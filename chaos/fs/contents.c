#include "chaos/fs/contents.h"

#include <string.h>

#include "base/assert.h"
#include "base/mem.h"

static const uint8_t zeros[PIECE_SIZE];

void contents_free(struct contents *contents) {
    for (size_t i = 0; i < contents->n_pieces; i++) {
        mem_free(contents->pieces[i].data);
        mem_free(contents->pieces[i].durable);
    }
    mem_free(contents->pieces);
    *contents = (struct contents){0};
}

static void need_pieces(struct contents *contents, uint64_t size) {
    size_t needed = (size_t)((size + PIECE_SIZE - 1) / PIECE_SIZE);
    if (needed <= contents->n_pieces) {
        return;
    }
    contents->pieces = mem_realloc(contents->pieces, needed * sizeof(struct piece));
    memset(contents->pieces + contents->n_pieces, 0,
           (needed - contents->n_pieces) * sizeof(struct piece));
    contents->n_pieces = needed;
}

static uint32_t sectors_between(size_t from, size_t to) {
    ASSERT(from < to && to <= PIECE_SIZE);
    unsigned first = (unsigned)(from / SECTOR_SIZE);
    unsigned behind = (unsigned)((to + SECTOR_SIZE - 1) / SECTOR_SIZE);
    uint64_t mask = (UINT64_C(1) << behind) - (UINT64_C(1) << first);
    return (uint32_t)mask;
}

/* Saves the durable contents before the bytes [from, to) of a piece change. */
static void touch(struct piece *piece, size_t from, size_t to) {
    if (piece->dirty == 0 && piece->forgotten == 0) {
        ASSERT(piece->durable == NULL);
        piece->durable = piece->data != NULL ? mem_dup(piece->data, PIECE_SIZE) : NULL;
    }
    piece->dirty |= sectors_between(from, to);
    piece->forgotten &= ~piece->dirty;
}

static void own_data(struct piece *piece) {
    if (piece->data == NULL) {
        piece->data = mem_zalloc(1, PIECE_SIZE);
    }
}

void contents_write(struct contents *contents, const void *data, size_t size, uint64_t offset) {
    const uint8_t *from = data;
    need_pieces(contents, offset + size);
    contents->size = offset + size > contents->size ? offset + size : contents->size;
    while (size > 0) {
        struct piece *piece = &contents->pieces[offset / PIECE_SIZE];
        size_t begin = (size_t)(offset % PIECE_SIZE);
        size_t some = size < PIECE_SIZE - begin ? size : PIECE_SIZE - begin;
        touch(piece, begin, begin + some);
        own_data(piece);
        memcpy(piece->data + begin, from, some);
        from += some;
        offset += some;
        size -= some;
    }
}

static const uint8_t *bytes_or_zeros(const uint8_t *bytes) {
    return bytes != NULL ? bytes : zeros;
}

/* Reads at most to the end of the sector, and returns the number of bytes. */
static size_t read_sector(const struct contents *contents, bool direct, uint8_t *to, size_t size,
                          uint64_t offset) {
    size_t number = (size_t)(offset / PIECE_SIZE);
    size_t begin = (size_t)(offset % PIECE_SIZE);
    size_t some = SECTOR_SIZE - begin % SECTOR_SIZE;
    some = some < size ? some : size;
    struct piece piece = {0};
    if (number < contents->n_pieces) {
        piece = contents->pieces[number];
    }
    bool forgotten = (piece.forgotten >> (begin / SECTOR_SIZE) & 1) != 0;
    const uint8_t *source = direct && forgotten ? piece.durable : piece.data;
    memcpy(to, bytes_or_zeros(source) + begin, some);
    return some;
}

static size_t read_either(const struct contents *contents, bool direct, void *data, size_t size,
                          uint64_t offset) {
    if (offset >= contents->size) {
        return 0;
    }
    size_t wanted = size < contents->size - offset ? size : (size_t)(contents->size - offset);
    for (size_t done = 0; done < wanted;) {
        done += read_sector(contents, direct, (uint8_t *)data + done, wanted - done, offset + done);
    }
    return wanted;
}

size_t contents_read(const struct contents *contents, void *data, size_t size, uint64_t offset) {
    return read_either(contents, false, data, size, offset);
}

size_t contents_read_direct(const struct contents *contents, void *data, size_t size,
                            uint64_t offset) {
    return read_either(contents, true, data, size, offset);
}

/* Zeroes everything after the end of the file, so that extending it reveals no old data. */
static void clear_from(struct contents *contents, uint64_t size, bool remember) {
    for (size_t i = (size_t)(size / PIECE_SIZE); i < contents->n_pieces; i++) {
        struct piece *piece = &contents->pieces[i];
        size_t begin = i == size / PIECE_SIZE ? (size_t)(size % PIECE_SIZE) : 0;
        if (piece->data == NULL) {
            continue;
        }
        if (remember) {
            touch(piece, begin, PIECE_SIZE);
        }
        memset(piece->data + begin, 0, PIECE_SIZE - begin);
    }
}

void contents_resize(struct contents *contents, uint64_t size) {
    if (size < contents->size) {
        clear_from(contents, size, true);
    }
    contents->size = size;
}

static void forget_old(struct piece *piece) {
    mem_free(piece->durable);
    piece->durable = NULL;
    piece->dirty = 0;
    piece->forgotten = 0;
}

/* The old bytes of forgotten sectors stay. */
static void write_dirty(struct piece *piece) {
    if (piece->durable == NULL) {
        piece->durable = mem_zalloc(1, PIECE_SIZE);
    }
    for (size_t i = 0; i < PIECE_SECTORS; i++) {
        if ((piece->dirty >> i & 1) != 0) {
            memcpy(piece->durable + i * SECTOR_SIZE, bytes_or_zeros(piece->data) + i * SECTOR_SIZE,
                   SECTOR_SIZE);
        }
    }
    piece->dirty = 0;
}

void contents_sync(struct contents *contents) {
    for (size_t i = 0; i < contents->n_pieces; i++) {
        struct piece *piece = &contents->pieces[i];
        if (piece->dirty != 0 && piece->forgotten != 0) {
            write_dirty(piece);
        } else if (piece->dirty != 0) {
            forget_old(piece);
        }
    }
    contents->durable_size = contents->size;
}

void contents_forget(struct contents *contents) {
    for (size_t i = 0; i < contents->n_pieces; i++) {
        struct piece *piece = &contents->pieces[i];
        piece->forgotten |= piece->dirty;
        piece->dirty = 0;
    }
}

static bool survives(struct prng *prng, int survive) {
    return prng_below(prng, CRASH_SURVIVE_ALL) < (uint64_t)survive;
}

static void crash_piece(struct piece *piece, struct prng *prng, int survive,
                        struct crash_count *count) {
    for (unsigned i = 0; i < PIECE_SECTORS; i++) {
        bool forgotten = (piece->forgotten >> i & 1) != 0;
        if (!forgotten && (piece->dirty >> i & 1) == 0) {
            continue;
        }
        count->unsynced++;
        if (!forgotten && survives(prng, survive)) {
            continue;
        }
        count->lost++;
        if (piece->data != NULL) {
            memcpy(piece->data + (size_t)i * SECTOR_SIZE,
                   bytes_or_zeros(piece->durable) + (size_t)i * SECTOR_SIZE, SECTOR_SIZE);
        }
    }
    forget_old(piece);
}

void contents_crash(struct contents *contents, struct prng *prng, int survive,
                    struct crash_count *count) {
    static const int drawn[] = {CRASH_SURVIVE_NONE, 100, 500, 900, CRASH_SURVIVE_ALL};
    if (survive == CRASH_DRAWN) {
        survive = drawn[prng_below(prng, sizeof drawn / sizeof drawn[0])];
    }
    for (size_t i = 0; i < contents->n_pieces; i++) {
        if ((contents->pieces[i].dirty | contents->pieces[i].forgotten) != 0) {
            crash_piece(&contents->pieces[i], prng, survive, count);
        }
    }
    if (contents->size != contents->durable_size && !survives(prng, survive)) {
        contents->size = contents->durable_size;
    }
    clear_from(contents, contents->size, false);
    contents->durable_size = contents->size;
}
