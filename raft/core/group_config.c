/* Encodes, decodes and queries Raft configurations. */
#include <string.h>

#include "base/assert.h"
#include "base/mem.h"
#include "raft/core/group_internal.h"

struct payload *group_encode_config(const struct group_server *servers, unsigned n) {
    struct raft_configuration config;
    struct raft_buffer encoded;
    raft_configuration_init(&config);
    for (unsigned i = 0; i < n; i++) {
        int role = servers[i].voter ? RAFT_VOTER : RAFT_STANDBY;
        int rv = raft_configuration_add(&config, servers[i].id, servers[i].address, role);
        ASSERT(rv == 0);
    }
    int rv = raft_configuration_encode(&config, &encoded);
    ASSERT(rv == 0);
    struct payload *payload = payload_copy(slice_make(encoded.base, encoded.len));
    raft_free(encoded.base);
    raft_configuration_close(&config);
    return payload;
}

/* Validates the encoding, because libraft's decoder trusts lengths and counts. A valid
 * configuration has at least one voter. */
static bool config_is_well_formed(struct slice bytes) {
    enum { VERSION = 1, PADDING_MAX = 7 };
    struct reader reader = reader_make(bytes);
    bool known = reader_u8(&reader) == VERSION;
    uint64_t n = reader_u64(&reader);
    unsigned voters = 0;
    if (!known || n == 0 || n > LIMIT_NODES) {
        return false;
    }
    for (uint64_t i = 0; i < n; i++) {
        uint64_t id = reader_u64(&reader);
        const uint8_t *end = NULL;
        if (!reader.failed && reader.rest.size > 0) {
            end = memchr(reader.rest.data, 0, reader.rest.size);
        }
        if (id == 0 || end == NULL) {
            return false;
        }
        (void)reader_take(&reader, (size_t)(end - reader.rest.data) + 1);
        voters += reader_u8(&reader) == RAFT_VOTER ? 1 : 0;
    }
    return !reader.failed && voters > 0 && reader.rest.size <= PADDING_MAX;
}

bool group_config_decode(struct slice bytes, struct raft_configuration *config) {
    raft_configuration_init(config);
    if (!config_is_well_formed(bytes)) {
        return false;
    }
    struct raft_buffer buffer = {.base = (void *)(uintptr_t)bytes.data, .len = bytes.size};
    /* On failure, libraft frees its allocations but leaves dangling pointers. */
    if (raft_configuration_decode(&buffer, config) != 0) {
        raft_configuration_init(config);
        return false;
    }
    return true;
}

bool group_config_is_valid(struct slice bytes) {
    struct raft_configuration config;
    bool valid = group_config_decode(bytes, &config);
    raft_configuration_close(&config);
    return valid;
}

const char *group_address_of(const struct group *group, uint64_t id) {
    const struct raft_configuration *config = libraft_configuration(&group->raft);
    for (unsigned i = 0; i < config->n; i++) {
        if (config->servers[i].id == id) {
            return config->servers[i].address;
        }
    }
    return "unknown";
}

static unsigned group_config_voters(const struct raft_configuration *config,
                                    uint64_t ids[LIMIT_NODES]) {
    unsigned n = 0;
    for (unsigned i = 0; i < config->n && n < LIMIT_NODES; i++) {
        if (config->servers[i].role == RAFT_VOTER) {
            ids[n++] = config->servers[i].id;
        }
    }
    return n;
}

unsigned group_voters(const struct group *group, uint64_t ids[LIMIT_NODES]) {
    return group_config_voters(libraft_configuration(&group->raft), ids);
}

bool group_is_voter(const struct group *group, uint64_t id) {
    uint64_t voters[LIMIT_NODES];
    unsigned n = group_voters(group, voters);
    for (unsigned i = 0; i < n; i++) {
        if (voters[i] == id) {
            return true;
        }
    }
    return false;
}

bool group_self_votes(const struct group *group, struct slice config, bool alone) {
    struct raft_configuration decoded;
    uint64_t voters[LIMIT_NODES];
    unsigned n = group_config_decode(config, &decoded) ? group_config_voters(&decoded, voters) : 0;
    bool found = false;
    for (unsigned i = 0; i < n; i++) {
        found = found || voters[i] == group->options.self;
    }
    raft_configuration_close(&decoded);
    return found && (!alone || n == 1);
}

char *group_config_address(struct slice config, uint64_t id) {
    struct raft_configuration decoded;
    char *address = NULL;
    if (!group_config_decode(config, &decoded)) {
        return NULL;
    }
    for (unsigned i = 0; i < decoded.n && address == NULL; i++) {
        address = decoded.servers[i].id == id ? mem_strdup(decoded.servers[i].address) : NULL;
    }
    raft_configuration_close(&decoded);
    return address;
}
