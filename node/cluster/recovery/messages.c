#include "node/cluster/recovery/messages.h"

#include "node/cluster/join/restore_base.h"

/* Flags in a survey's kind. The first is always set, because release 5 expects it. */
enum { SURVEY_EXTENDED = 0x100, SURVEY_BAD_ENTRIES = 0x200 };

static void put_position(struct buffer *out, struct log_position position) {
    buffer_put_u64(out, position.index);
    buffer_put_u64(out, position.term);
}

static struct log_position read_position(struct reader *reader) {
    struct log_position position = {.index = reader_u64(reader)};
    position.term = reader_u64(reader);
    return position;
}

static uint16_t read_at_most(struct reader *reader, size_t most) {
    uint16_t n = reader_u16(reader);
    reader->failed |= n > most;
    return reader->failed ? 0 : n;
}

static void put_copy(struct buffer *out, const struct shard_copy *copy) {
    put_position(out, copy->last);
    buffer_put_u64(out, copy->applied);
    buffer_put_u64(out, copy->keys);
    buffer_put_u64(out, copy->time_ms);
}

static void read_copy(struct reader *reader, struct shard_copy *copy) {
    copy->last = read_position(reader);
    copy->applied = reader_u64(reader);
    copy->keys = reader_u64(reader);
    copy->time_ms = reader_u64(reader);
}

static void put_shard(struct buffer *out, const struct shard_inventory *shard) {
    put_copy(out, &shard->replica);
    put_copy(out, &shard->staged);
    put_position(out, shard->floor);
    buffer_put_u64(out, shard->term);
    buffer_put_u64(out, shard->committed);
    buffer_put_u8(out, shard->flags);
    buffer_put_u8(out, shard->n_voters);
    buffer_put_u16(out, shard->n_reachable);
    for (unsigned i = 0; i < shard->n_reachable; i++) {
        buffer_put_u32(out, shard->reachable[i]);
    }
}

static void read_shard(struct reader *reader, struct shard_inventory *shard) {
    *shard = (struct shard_inventory){0};
    read_copy(reader, &shard->replica);
    read_copy(reader, &shard->staged);
    shard->floor = read_position(reader);
    shard->term = reader_u64(reader);
    shard->committed = reader_u64(reader);
    shard->flags = reader_u8(reader);
    shard->n_voters = reader_u8(reader);
    shard->n_reachable = (uint8_t)read_at_most(reader, INVENTORY_VOTERS_MAX);
    for (unsigned i = 0; i < shard->n_reachable; i++) {
        shard->reachable[i] = reader_u32(reader);
    }
}

static void put_inventory_extension(struct buffer *out, const struct inventory *inventory) {
    buffer_put_u8(out, inventory->lacks_space);
    buffer_put_u8(out, inventory->cannot_verify);
    buffer_put_u64(out, inventory->free_bytes);
    for (unsigned i = 0; i < inventory->n_shards; i++) {
        const struct shard_inventory *shard = &inventory->shards[i];
        buffer_put_u64(out, shard->log_first);
        put_position(out, shard->log_last);
        buffer_put_u64(out, shard->staged_bytes);
        buffer_put_u8(out, shard->checks);
    }
}

static void read_inventory_extension(struct reader *reader, struct inventory *inventory) {
    inventory->lacks_space = reader_u8(reader) != 0;
    inventory->cannot_verify = reader_u8(reader) != 0;
    inventory->free_bytes = reader_u64(reader);
    for (unsigned i = 0; i < inventory->n_shards; i++) {
        struct shard_inventory *shard = &inventory->shards[i];
        shard->log_first = reader_u64(reader);
        shard->log_last = read_position(reader);
        shard->staged_bytes = reader_u64(reader);
        shard->checks = reader_u8(reader);
    }
}

/* The count keeps this part from being empty for a node without data. */
static void put_bad_entries(struct buffer *out, const struct inventory *inventory) {
    buffer_put_u16(out, inventory->n_shards);
    for (unsigned i = 0; i < inventory->n_shards; i++) {
        const struct bad_entry *bad = &inventory->shards[i].bad_entry;
        buffer_put_u64(out, bad->index);
        buffer_put_u32(out, bad->operation);
        buffer_put_u16(out, (uint16_t)bad->cause);
    }
}

static void read_bad_entries(struct reader *reader, struct inventory *inventory) {
    uint16_t n = reader_u16(reader);
    reader->failed |= n != inventory->n_shards;
    for (unsigned i = 0; i < inventory->n_shards; i++) {
        struct bad_entry *bad = &inventory->shards[i].bad_entry;
        bad->index = reader_u64(reader);
        bad->operation = reader_u32(reader);
        bad->cause = (enum bad_entry_cause)read_at_most(reader, BAD_ENTRY_FATAL);
    }
}

void inventory_encode(const struct inventory *inventory, struct buffer *out) {
    buffer_put_u64(out, inventory->round);
    buffer_put_u32(out, inventory->node);
    buffer_put_u64(out, inventory->directory);
    buffer_put_u64(out, inventory->ballot);
    buffer_put_u64(out, inventory->wall_ms);
    buffer_put_u32(out, inventory->split_steps);
    buffer_put_u8(out, inventory->is_reader);
    buffer_put_u8(out, inventory->is_restored);
    buffer_put_u8(out, inventory->is_working);
    buffer_put_bytes(out, slice_of(inventory->failure));
    buffer_put_u16(out, inventory->n_links);
    for (unsigned i = 0; i < inventory->n_links; i++) {
        buffer_put_u32(out, inventory->links[i]);
    }
    buffer_put_u16(out, inventory->n_directories);
    for (unsigned i = 0; i < inventory->n_directories; i++) {
        buffer_put_u32(out, inventory->directories[i].node);
        buffer_put_u64(out, inventory->directories[i].directory);
        buffer_put_u8(out, inventory->directories[i].is_member);
    }
    buffer_put_u16(out, inventory->n_shards);
    for (unsigned i = 0; i < inventory->n_shards; i++) {
        put_shard(out, &inventory->shards[i]);
    }
    put_inventory_extension(out, inventory);
    if (inventory->knows_bad_entries) {
        put_bad_entries(out, inventory);
    }
}

bool inventory_decode(struct slice bytes, struct inventory *inventory) {
    struct reader reader = reader_make(bytes);
    inventory->round = reader_u64(&reader);
    inventory->node = reader_u32(&reader);
    inventory->directory = reader_u64(&reader);
    inventory->ballot = reader_u64(&reader);
    inventory->wall_ms = reader_u64(&reader);
    inventory->split_steps = reader_u32(&reader);
    inventory->is_reader = reader_u8(&reader) != 0;
    inventory->is_restored = reader_u8(&reader) != 0;
    inventory->is_working = reader_u8(&reader) != 0;
    slice_to_text(reader_bytes(&reader), inventory->failure, sizeof inventory->failure);
    inventory->n_links = read_at_most(&reader, LIMIT_NODES);
    for (unsigned i = 0; i < inventory->n_links; i++) {
        inventory->links[i] = reader_u32(&reader);
    }
    inventory->n_directories = read_at_most(&reader, INVENTORY_DIRECTORIES_MAX);
    for (unsigned i = 0; i < inventory->n_directories; i++) {
        inventory->directories[i].node = reader_u32(&reader);
        inventory->directories[i].directory = reader_u64(&reader);
        inventory->directories[i].is_member = reader_u8(&reader) != 0;
    }
    inventory->n_shards = read_at_most(&reader, LIMIT_SHARDS);
    for (unsigned i = 0; i < inventory->n_shards; i++) {
        read_shard(&reader, &inventory->shards[i]);
    }
    read_inventory_extension(&reader, inventory);
    inventory->knows_bad_entries = reader.rest.size > 0;
    if (inventory->knows_bad_entries) {
        read_bad_entries(&reader, inventory);
    }
    return reader_done(&reader);
}

static void put_survey_extension(struct buffer *out, const struct survey *survey) {
    for (unsigned i = 0; i < survey->n_steps; i++) {
        buffer_put_u16(out, (uint16_t)survey->steps[i].mode);
        buffer_put_u32(out, survey->steps[i].base_node);
    }
    buffer_put_u64(out, survey->max_age_ms);
    for (unsigned i = 0; i < SHARD_SET_WORDS; i++) {
        buffer_put_u64(out, survey->to_verify.words[i]);
    }
}

static void read_survey_extension(struct reader *reader, struct survey *survey) {
    for (unsigned i = 0; i < survey->n_steps; i++) {
        struct recovery_step *step = &survey->steps[i];
        step->mode = (enum recovery_mode)read_at_most(reader, MODE_REPAIR);
        step->base_node = reader_u32(reader);
        reader->failed |= step->mode == MODE_REPAIR && step->base_node == 0 &&
                          step->source != SOURCE_HALTED_REPLICA;
    }
    survey->max_age_ms = reader_u64(reader);
    for (unsigned i = 0; i < SHARD_SET_WORDS; i++) {
        shard_set_put_word(&survey->to_verify, i, reader_u64(reader));
    }
}

void survey_encode(const struct survey *survey, struct buffer *out) {
    buffer_put_u64(out, survey->round);
    buffer_put_u16(out, (uint16_t)(survey->kind | SURVEY_EXTENDED |
                                   (survey->knows_bad_entries ? SURVEY_BAD_ENTRIES : 0)));
    buffer_put_u64(out, survey->ballot);
    put_position(out, survey->point);
    buffer_put_u16(out, survey->n_steps);
    for (unsigned i = 0; i < survey->n_steps; i++) {
        buffer_put_u16(out, survey->steps[i].shard);
        buffer_put_u16(out, (uint16_t)survey->steps[i].source);
        buffer_put_u32(out, survey->steps[i].node);
        buffer_put_u32(out, survey->steps[i].leader);
    }
    put_survey_extension(out, survey);
    fence_list_encode(&survey->fences, out);
}

bool survey_decode(struct slice bytes, struct survey *survey) {
    struct reader reader = reader_make(bytes);
    *survey = (struct survey){.round = reader_u64(&reader)};
    unsigned kind = read_at_most(&reader, SURVEY_BAD_ENTRIES | SURVEY_EXTENDED | SURVEY_CLEAN_UP);
    reader.failed |= (kind & SURVEY_EXTENDED) == 0;
    survey->knows_bad_entries = (kind & SURVEY_BAD_ENTRIES) != 0;
    survey->kind = (enum survey_kind)(kind % SURVEY_EXTENDED);
    reader.failed |= survey->kind > SURVEY_CLEAN_UP;
    survey->ballot = reader_u64(&reader);
    survey->point = read_position(&reader);
    survey->n_steps = read_at_most(&reader, LIMIT_SHARDS);
    for (unsigned i = 0; i < survey->n_steps; i++) {
        struct recovery_step *step = &survey->steps[i];
        step->shard = read_at_most(&reader, LIMIT_SHARDS - 1);
        step->source = (enum recovery_source)read_at_most(&reader, SOURCE_HALTED_REPLICA);
        step->node = reader_u32(&reader);
        step->leader = reader_u32(&reader);
        reader.failed |=
            step->source == SOURCE_NONE || (i > 0 && step->shard <= survey->steps[i - 1].shard);
    }
    read_survey_extension(&reader, survey);
    bool has_point = restore_base_is_valid(survey->point.index) && survey->point.term > 0;
    return !reader.failed && (survey->n_steps == 0 || has_point) &&
           fence_list_decode(reader.rest, &survey->fences);
}
