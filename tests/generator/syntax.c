#include "tests/generator/syntax.h"

enum { ITEMS_MAX = 96 };

/* Each item is a word, a bar, or a whole part in brackets. */
struct sequence {
    struct slice items[ITEMS_MAX];
    unsigned n;
};

const char *substitution_find(const struct substitution *table, struct slice from,
                              const char *otherwise) {
    for (; table->from != NULL; table++) {
        if (slice_equal(from, slice_of(table->from))) {
            return table->to;
        }
    }
    return otherwise;
}

static void split(struct slice text, struct sequence *sequence) {
    size_t start = 0;
    int depth = 0;
    for (size_t i = 0; i < text.size; i++) {
        depth += (text.data[i] == '[') - (text.data[i] == ']');
        if (i + 1 == text.size || (depth == 0 && text.data[i + 1] == ' ')) {
            ASSERT(sequence->n < ITEMS_MAX);
            sequence->items[sequence->n++] = slice_make(text.data + start, i + 1 - start);
            start = i + 2;
        }
    }
}

static bool is_placeholder(struct slice item) {
    return item.size > 0 && item.data[0] >= 'a' && item.data[0] <= 'z';
}

static bool has_item(const struct sequence *sequence, unsigned at, const char *text) {
    return at < sequence->n && slice_equal(sequence->items[at], slice_of(text));
}

/* `$` and DEFAULT take the place of a value, so a bar before them chooses only one word. */
static bool divides_sequence(const struct sequence *sequence, unsigned at) {
    return at > 0 && has_item(sequence, at, "|") &&
           (is_placeholder(sequence->items[at - 1]) ||
            slice_has_prefix(sequence->items[at - 1], "[")) &&
           !has_item(sequence, at + 1, "$") && !has_item(sequence, at + 1, "DEFAULT");
}

static unsigned choose(const struct expansion *expansion, unsigned n) {
    return expansion->prng != NULL && n > 1 ? (unsigned)prng_below(expansion->prng, n) : 0;
}

static void put_sequence(struct buffer *out, struct slice text, const struct expansion *expansion);

static void put_part(struct buffer *out, struct slice part, bool repeats,
                     const struct expansion *expansion) {
    bool is_list = is_placeholder(part) && part.data[part.size - 1] == '.';
    unsigned n = repeats   ? 1 + expansion->n_repeats
                 : is_list ? expansion->n_repeats
                           : choose(expansion, 100) < expansion->option_percent;
    for (; n > 0; n--) {
        put_sequence(out, part, expansion);
    }
}

static void put_word(struct buffer *out, struct slice word, const struct expansion *expansion) {
    buffer_put_u8(out, ' ');
    if (is_placeholder(word)) {
        expansion->put_placeholder(expansion->data, word, out);
    } else {
        size_t mark = word.size > 1 && word.data[0] == '=';
        buffer_append(out, word.data + mark, word.size - mark);
    }
}

static void put_sequence(struct buffer *out, struct slice text, const struct expansion *expansion) {
    struct sequence sequence = {0};
    unsigned starts[ITEMS_MAX] = {0}, n_starts = 1;
    split(text, &sequence);
    for (unsigned i = 0; i < sequence.n; i++) {
        if (divides_sequence(&sequence, i)) {
            starts[n_starts++] = i + 1;
        }
    }
    for (unsigned i = starts[choose(expansion, n_starts)];
         i < sequence.n && !divides_sequence(&sequence, i); i++) {
        unsigned first = i;
        while (has_item(&sequence, i + 1, "|") && !divides_sequence(&sequence, i + 1)) {
            i += 2;
        }
        struct slice item = sequence.items[first + 2 * choose(expansion, (i - first) / 2 + 1)];
        if (slice_has_prefix(item, "[")) {
            put_part(out, slice_make(item.data + 1, item.size - 2),
                     has_item(&sequence, i + 1, "..."), expansion);
        } else if (!has_item(&sequence, i, "...")) {
            put_word(out, item, expansion);
        }
    }
}

void syntax_expand(struct buffer *out, const struct verb *verb, const char *syntax,
                   const struct expansion *expansion) {
    for (const char *at = verb->name; *at != '\0'; at++) {
        buffer_put_u8(out, *at == '|' ? ' ' : (uint8_t)*at);
    }
    put_sequence(out, slice_of(syntax), expansion);
}
