/* The members, shards and leaders of the fake cluster, and the check of the client's copy. */
#include "client/src/client.h"
#include "tests/unit/client/client_model/model.h"

unsigned cluster_slot_of(unsigned project) {
    char name[16];
    snprintf(name, sizeof name, "p%u", project);
    return slot_of(slice_of(name));
}

static unsigned shard_of(unsigned slot) {
    const struct slot_map map = {
        .n_bootstrap_shards = FIRST_SHARDS, .n_splits = model.n_splits, .splits = model.splits};
    return slot_map_owner(&map, slot);
}

static unsigned leader_of_shard(unsigned shard) {
    return shard % 2 == 0 || model.leader == 0 ? model.leader : 1 + model.leader % 2;
}

unsigned cluster_leader_of(unsigned project) {
    return leader_of_shard(shard_of(cluster_slot_of(project)));
}

void cluster_change(void) {
    if (model.n_splits < MODEL_SPLITS_MAX && draw(30) == 0) {
        unsigned slot = cluster_slot_of(1 + draw(PROJECTS));
        struct split split = {.parent = (uint16_t)shard_of(slot), .index = 1};
        split.first = (uint16_t)(draw(2) ? slot : 0);
        split.last = (uint16_t)(draw(2) ? slot : SLOT_COUNT - 1);
        model.splits[model.n_splits++] = split;
    }
    if (model.n_stable_nodes < NODES && draw(10) == 0) {
        model.n_members = NODES - draw(2);
    }
}

/* During faults, the node may lag behind the splits and name a wrong leader. */
void cluster_put_topology(struct buffer *out) {
    unsigned n_splits = draw_fault() ? draw(model.n_splits + 1) : model.n_splits;
    resp_write_array(out, 10);
    resp_write_text_field(out, "cluster", "fake");
    resp_write_number_field(out, "shards", draw_garbage() ? FIRST_SHARDS + 1 : FIRST_SHARDS);
    resp_write_array_field(out, "nodes", model.n_members);
    for (unsigned i = 0; i < model.n_members; i++) {
        buffer_printf(out, "*3\r\n:%u\r\n$9\r\n127.0.0.1\r\n:%u\r\n", i + 1,
                      draw_garbage() ? 65536 : FIRST_PORT + i);
    }
    resp_write_array_field(out, "leaders", FIRST_SHARDS);
    resp_write_integer(out, leader_of_shard(0));
    resp_write_integer(out, draw_fault() ? draw(NODES + 1) : leader_of_shard(1));
    resp_write_array_field(out, "splits", n_splits);
    for (unsigned i = 0; i < n_splits; i++) {
        const struct split *split = &model.splits[i];
        buffer_printf(out, "*4\r\n:%d\r\n:%d\r\n:%d\r\n:%u\r\n", split->parent, split->first,
                      draw_garbage() ? SLOT_COUNT : split->last, leader_of_shard(FIRST_SHARDS + i));
    }
}

void cluster_require_known(void) {
    ikv_reply *reply = NULL;
    REQUIRE(ikv_topology(model.client, 0, &reply) == IKV_OK, "topology");
    const ikv_value *fields = ikv_reply_value(reply)->elements;
    REQUIRE(fields[1].integer == FIRST_SHARDS + model.n_splits, "shards");
    REQUIRE(fields[2].size == model.n_members, "members");
    for (size_t i = 0; i < fields[2].size; i++) {
        const ikv_value *member = fields[2].elements[i].elements;
        unsigned port = number_in(slice_of(member[1].data + strlen("127.0.0.1")));
        REQUIRE(port == FIRST_PORT + member[0].integer - 1, "members");
    }
    for (unsigned i = 0; i < FIRST_SHARDS + model.n_splits; i++) {
        REQUIRE(fields[3].elements[i].integer == leader_of_shard(i), "leaders");
    }
    ikv_reply_free(reply);
}
