#include "node/router/fair_queue.h"

#include "base/mem.h"

struct turns_line {
    struct list_node link;
    struct hash_node node; /* its hash is op.project */
    int64_t credit;        /* the bytes that the project may still send in this turn */
    struct list_node ops;
};

void turns_init(struct turns *turns) {
    *turns = (struct turns){0};
    list_init(&turns->lines);
}

bool turns_has(const struct turns *turns, uint64_t project) {
    return HASH_FIND(struct turns_line, &turns->by_project, node, project) != NULL;
}

static struct turns_line *line_of(struct turns *turns, uint64_t project) {
    struct turns_line *line = HASH_FIND(struct turns_line, &turns->by_project, node, project);
    if (line == NULL) {
        line = mem_zalloc(1, sizeof *line);
        line->credit = TURNS_QUANTUM;
        list_init(&line->ops);
        list_push(&turns->lines, &line->link);
        hash_table_insert(&turns->by_project, &line->node, project);
    }
    return line;
}

static void drop_if_empty(struct turns *turns, struct turns_line *line) {
    if (list_empty(&line->ops)) {
        hash_table_remove(&turns->by_project, &line->node);
        list_remove(&line->link);
        mem_free(line);
        if (turns_is_empty(turns)) {
            hash_table_free(&turns->by_project);
        }
    }
}

void turns_wait(struct turns *turns, struct op *op) {
    list_push(&line_of(turns, op->project)->ops, &op->link);
}

/* Queues that have used up their credit move to the back. */
static struct turns_line *first_with_credit(struct turns *turns) {
    for (;;) {
        struct turns_line *line = LIST_ENTRY(list_first(&turns->lines), struct turns_line, link);
        bool is_alone = line->link.next == &turns->lines;
        if (line->credit > 0) {
            return line;
        }
        /* A project that is alone has delayed no other, so its debt is canceled. */
        line->credit = is_alone ? TURNS_QUANTUM : line->credit + TURNS_QUANTUM;
        list_move(&turns->lines, &line->link);
    }
}

struct op *turns_peek(struct turns *turns) {
    if (turns_is_empty(turns)) {
        return NULL;
    }
    return LIST_ENTRY(list_first(&first_with_credit(turns)->ops), struct op, link);
}

struct op *turns_take(struct turns *turns) {
    if (turns_is_empty(turns)) {
        return NULL;
    }
    struct turns_line *line = first_with_credit(turns);
    struct op *op = LIST_ENTRY(list_first(&line->ops), struct op, link);
    list_remove(&op->link);
    line->credit -= (int64_t)turns_weight(op);
    drop_if_empty(turns, line);
    return op;
}

void turns_give_back(struct turns *turns, struct op *op) {
    struct turns_line *line = line_of(turns, op->project);
    bool is_new = list_empty(&line->ops);
    line->credit += is_new ? 0 : (int64_t)turns_weight(op);
    list_insert_before(line->ops.next, &op->link);
    list_remove(&line->link);
    list_insert_before(turns->lines.next, &line->link);
}

void turns_take_late(struct turns *turns, uint64_t now_ms, struct list_node *late) {
    LIST_EACH_SAFE(struct turns_line, line, &turns->lines, link) {
        LIST_DRAIN(struct op, op, &line->ops, link) {
            if (op->deadline_ms > now_ms) {
                break;
            }
            list_move(late, &op->link);
        }
        drop_if_empty(turns, line);
    }
}

uint64_t turns_deadline(const struct turns *turns, uint64_t otherwise) {
    LIST_EACH(const struct turns_line, line, &turns->lines, link) {
        const struct op *op = LIST_ENTRY(list_first(&line->ops), struct op, link);
        otherwise = op->deadline_ms < otherwise ? op->deadline_ms : otherwise;
    }
    return otherwise;
}
