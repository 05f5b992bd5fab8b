#include "node/machine/catalog/settings.h"

#include "node/lsm/row/digest.h"
#include "node/machine/catalog/notifications.h"
#include "node/machine/codec/project_name.h"

/* The stored layout. A number is stored plus one, so that 0 means SETTING_DEFAULT. */
enum { NUMBER_BITS = 20, RATE_SHIFT = 20, CONNECTIONS_SHIFT = 40, STATE_SHIFT = 60 };
static_assert(SETTING_MAX + 1 < 1 << NUMBER_BITS, "each setting fits its field");
static_assert(SETTING_MAX <= LIMIT_PROJECT_RATE, "nodes can enforce each rate");

struct buffer settings_holder_name(struct slice owner) {
    struct buffer name = {0};
    buffer_put_u8(&name, PROJECT_OF_SETTINGS);
    buffer_append_slice(&name, owner);
    return name;
}

struct project *settings_holder(const struct projects *projects, struct slice owner) {
    struct buffer name = settings_holder_name(owner);
    struct project *holder = projects_find(projects, buffer_slice(&name));
    buffer_free(&name);
    return holder;
}

static int64_t number_at(uint64_t bits, unsigned at) {
    return (int64_t)(bits >> at & ((1U << NUMBER_BITS) - 1)) - 1;
}

struct project_settings settings_of(const struct project *holder) {
    uint64_t bits = holder != NULL ? holder->quota : 0;
    return (struct project_settings){.notifications = number_at(bits, 0),
                                     .state = (int64_t)(bits >> STATE_SHIFT),
                                     .rate = number_at(bits, RATE_SHIFT),
                                     .connections = number_at(bits, CONNECTIONS_SHIFT)};
}

static uint64_t limits_digest(const struct project *holder) {
    uint64_t limits = holder != NULL ? holder->quota >> RATE_SHIFT : 0;
    return limits != 0 ? digest_project(holder->seed, limits) : 0;
}

void settings_activate(struct catalog *catalog, const struct project *holder) {
    struct slice name = project_name(holder);
    struct project *owner = project_is_of_settings(name)
                                ? projects_find(&catalog->projects, project_owner(name))
                                : NULL;
    if (owner != NULL) {
        const struct project_settings settings = settings_of(holder);
        owner->muted = (uint16_t)(~settings.notifications & NOTIFY_ALL);
        owner->state = (uint8_t)settings.state;
        catalog->state.limits += limits_digest(holder);
    }
}

void settings_retire(struct catalog *catalog, const struct project *holder) {
    catalog->state.limits -= limits_digest(holder);
}

void settings_store(struct catalog *catalog, struct project *holder,
                    const struct project_settings *settings) {
    settings_retire(catalog, holder);
    catalog_set_quota(catalog, holder,
                      (uint64_t)(settings->notifications + 1) |
                          (uint64_t)(settings->rate + 1) << RATE_SHIFT |
                          (uint64_t)(settings->connections + 1) << CONNECTIONS_SHIFT |
                          (uint64_t)settings->state << STATE_SHIFT);
    settings_activate(catalog, holder);
}
