#include "raft/core/messages.h"

#include "base/assert.h"
#include "raft/log/log.h"

enum { BIT_1 = 1, BIT_2 = 2 };

/* Far beyond any real log, and far enough from overflow that index arithmetic is safe. */
static const uint64_t max_index = UINT64_MAX / 4;

static void encode_append(struct buffer *out, const struct raft_wire *wire) {
    ASSERT(wire->append.n <= RAFT_APPEND_ENTRIES_MAX);
    buffer_put_u64(out, wire->append.prev_index);
    buffer_put_u64(out, wire->append.prev_term);
    buffer_put_u64(out, wire->append.commit);
    buffer_put_u64(out, wire->append.time_ms);
    buffer_put_u64(out, wire->append.sent_ms);
    buffer_put_u64(out, wire->append.heard_ms);
    buffer_put_u16(out, (uint16_t)wire->append.n);
    for (unsigned i = 0; i < wire->append.n; i++) {
        buffer_put_u64(out, wire->append.entries[i].term);
        buffer_put_u8(out, wire->append.entries[i].kind);
    }
}

static uint8_t pack_two_flags(bool first, bool second) {
    return (uint8_t)((first ? BIT_1 : 0) | (second ? BIT_2 : 0));
}

static void encode_body(struct buffer *out, const struct raft_wire *wire) {
    switch ((enum raft_message_kind)wire->kind) {
    case PEER_MESSAGE_APPEND:
        encode_append(out, wire);
        return;
    case PEER_MESSAGE_APPEND_RESULT:
        buffer_put_u64(out, wire->append_result.rejected);
        buffer_put_u64(out, wire->append_result.last_index);
        buffer_put_u64(out, wire->append_result.sent_ms);
        buffer_put_u64(out, wire->append_result.heard_ms);
        return;
    case PEER_MESSAGE_VOTE:
        buffer_put_u64(out, wire->vote.candidate);
        buffer_put_u64(out, wire->vote.last_index);
        buffer_put_u64(out, wire->vote.last_term);
        buffer_put_u8(out, pack_two_flags(wire->vote.disrupt, wire->vote.pre_vote));
        return;
    case PEER_MESSAGE_VOTE_RESULT:
        buffer_put_u8(out, pack_two_flags(wire->vote_result.granted, wire->vote_result.pre_vote));
        return;
    case PEER_MESSAGE_TIMEOUT_NOW:
        buffer_put_u64(out, wire->timeout_now.last_index);
        buffer_put_u64(out, wire->timeout_now.last_term);
        return;
    case PEER_MESSAGE_PROBE:
        buffer_put_u64(out, wire->probe.round);
        return;
    case PEER_MESSAGE_PROBE_ACK:
        buffer_put_u64(out, wire->probe_ack.round);
        buffer_put_u64(out, wire->probe_ack.time_ms);
        buffer_put_u64(out, wire->probe_ack.wall_ms);
        buffer_put_u8(out,
                      pack_two_flags(wire->probe_ack.anchored, wire->probe_ack.host_wall_ms != 0));
        if (wire->probe_ack.host_wall_ms != 0) {
            buffer_put_u64(out, wire->probe_ack.host_wall_ms);
        }
        return;
    case PEER_MESSAGE_CONFLICT:
        buffer_put_u64(out, wire->conflict.leader_term);
        buffer_put_u64(out, wire->conflict.index);
        buffer_put_u8(out, wire->conflict.is_from_leader);
        return;
    }
    ASSERT(false && "unknown Raft message type");
}

void raft_wire_encode(struct buffer *out, const struct raft_wire *wire) {
    buffer_put_u64(out, wire->term);
    buffer_put_u8(out, wire->sender_flags);
    encode_body(out, wire);
    if (raft_wire_may_have_reference(wire->kind) && wire->reference.index != 0) {
        buffer_put_u64(out, wire->reference.index);
        buffer_put_u64(out, wire->reference.term);
        buffer_put_u16(out, wire->reference.fingerprint);
    }
}

static bool decode_append(struct reader *reader, struct raft_wire *wire) {
    wire->append.prev_index = reader_u64(reader);
    wire->append.prev_term = reader_u64(reader);
    wire->append.commit = reader_u64(reader);
    wire->append.time_ms = reader_u64(reader);
    wire->append.sent_ms = reader_u64(reader);
    wire->append.heard_ms = reader_u64(reader);
    wire->append.n = reader_u16(reader);
    if (wire->append.n > RAFT_APPEND_ENTRIES_MAX || wire->append.prev_index > max_index ||
        wire->append.time_ms > INT64_MAX) {
        return false;
    }
    /* Raft's induction starts at index 0, which has term 0; every other entry has a term. */
    if ((wire->append.prev_index == 0) != (wire->append.prev_term == 0) ||
        wire->append.prev_term > wire->term) {
        return false;
    }
    uint64_t term = wire->append.prev_term;
    for (unsigned i = 0; i < wire->append.n; i++) {
        struct raft_wire_entry *entry = &wire->append.entries[i];
        entry->term = reader_u64(reader);
        entry->kind = reader_u8(reader);
        /* Terms of a log never decrease, and a leader has no entries of a term beyond its own. */
        if (entry->term == 0 || entry->term < term || entry->term > wire->term) {
            return false;
        }
        if (entry->kind < LOG_ENTRY_COMMAND || entry->kind > LOG_ENTRY_CHANGE) {
            return false;
        }
        term = entry->term;
    }
    return true;
}

static bool decode_bits(struct reader *reader, bool *first, bool *second) {
    uint8_t value = reader_u8(reader);
    *first = (value & BIT_1) != 0;
    *second = (value & BIT_2) != 0;
    return (value & ~(BIT_1 | BIT_2)) == 0;
}

static bool decode_probe_ack(struct reader *reader, struct raft_wire *wire) {
    bool has_host_wall;
    wire->probe_ack.round = reader_u64(reader);
    wire->probe_ack.time_ms = reader_u64(reader);
    wire->probe_ack.wall_ms = reader_u64(reader);
    if (!decode_bits(reader, &wire->probe_ack.anchored, &has_host_wall)) {
        return false;
    }
    wire->probe_ack.host_wall_ms = has_host_wall ? reader_u64(reader) : 0;
    return has_host_wall == (wire->probe_ack.host_wall_ms != 0) &&
           wire->probe_ack.host_wall_ms <= INT64_MAX;
}

static bool decode_conflict(struct reader *reader, struct raft_wire *wire) {
    wire->conflict.leader_term = reader_u64(reader);
    wire->conflict.index = reader_u64(reader);
    uint8_t is_from_leader = reader_u8(reader);
    wire->conflict.is_from_leader = is_from_leader == 1;
    return is_from_leader <= 1 && wire->conflict.leader_term > 0 && wire->conflict.index > 0;
}

static bool decode_body(struct reader *reader, struct raft_wire *wire) {
    switch ((enum raft_message_kind)wire->kind) {
    case PEER_MESSAGE_APPEND:
        return decode_append(reader, wire);
    case PEER_MESSAGE_APPEND_RESULT:
        wire->append_result.rejected = reader_u64(reader);
        wire->append_result.last_index = reader_u64(reader);
        wire->append_result.sent_ms = reader_u64(reader);
        wire->append_result.heard_ms = reader_u64(reader);
        return wire->append_result.last_index <= max_index;
    case PEER_MESSAGE_VOTE:
        wire->vote.candidate = reader_u64(reader);
        wire->vote.last_index = reader_u64(reader);
        wire->vote.last_term = reader_u64(reader);
        if (wire->vote.candidate == 0) {
            return false;
        }
        return decode_bits(reader, &wire->vote.disrupt, &wire->vote.pre_vote);
    case PEER_MESSAGE_VOTE_RESULT:
        return decode_bits(reader, &wire->vote_result.granted, &wire->vote_result.pre_vote);
    case PEER_MESSAGE_TIMEOUT_NOW:
        wire->timeout_now.last_index = reader_u64(reader);
        wire->timeout_now.last_term = reader_u64(reader);
        return true;
    case PEER_MESSAGE_PROBE:
        wire->probe.round = reader_u64(reader);
        return true;
    case PEER_MESSAGE_PROBE_ACK:
        return decode_probe_ack(reader, wire);
    case PEER_MESSAGE_CONFLICT:
        return decode_conflict(reader, wire);
    }
    return false;
}

static bool decode_reference(struct reader *reader, struct raft_wire *wire) {
    struct raft_entry_id *id = &wire->reference;
    *id = (struct raft_entry_id){0};
    if (!raft_wire_may_have_reference(wire->kind) || reader->rest.size == 0) {
        return true;
    }
    id->index = reader_u64(reader);
    id->term = reader_u64(reader);
    id->fingerprint = reader_u16(reader);
    return id->index > 0 && id->index <= max_index && id->term > 0;
}

bool raft_wire_decode(uint8_t kind, struct slice header, struct raft_wire *wire) {
    struct reader reader = reader_make(header);
    wire->kind = kind;
    wire->term = reader_u64(&reader);
    wire->sender_flags = reader_u8(&reader);
    return decode_body(&reader, wire) && decode_reference(&reader, wire) && reader_done(&reader) &&
           wire->term > 0;
}
