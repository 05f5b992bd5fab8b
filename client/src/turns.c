#include "client/src/turns.h"

#include "protocol/frame.h"

void turns_init(struct turns *turns) {
    *turns = (struct turns){0};
    for (unsigned i = 0; i < TURN_CLASSES; i++) {
        list_init(&turns->started[i]);
        list_init(&turns->waiting[i]);
    }
}

unsigned turns_class_of(size_t request_size) {
    unsigned size_class = 0;
    for (size_t max = FRAME_DATA_MAX; request_size > max && size_class + 1 < TURN_CLASSES;
         max *= 4) {
        size_class++;
    }
    return size_class;
}

void turns_push(struct turns *turns, struct list_node *link, unsigned size_class, bool is_started) {
    list_push(is_started ? &turns->started[size_class] : &turns->waiting[size_class], link);
}

static void pass_turn(struct turns *turns) {
    turns->current = (turns->current + 1) % TURN_CLASSES;
    turns->used_bytes = 0;
}

struct list_node *turns_next(struct turns *turns) {
    for (unsigned i = 0; i < TURN_CLASSES; i++) {
        if (!list_empty(&turns->started[turns->current])) {
            return list_first(&turns->started[turns->current]);
        }
        if (!list_empty(&turns->waiting[turns->current])) {
            return list_first(&turns->waiting[turns->current]);
        }
        pass_turn(turns);
    }
    return NULL;
}

void turns_charge(struct turns *turns, size_t size) {
    turns->used_bytes += size;
    if (turns->used_bytes >= FRAME_DATA_MAX) {
        pass_turn(turns);
    }
}
