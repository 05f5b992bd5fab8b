#include "node/machine/catalog/notifications.h"

#include "node/machine/codec/project_name.h"

struct buffer notifications_holder_name(struct slice owner) {
    struct buffer name = {0};
    buffer_put_u8(&name, PROJECT_OF_SETTINGS);
    buffer_append_slice(&name, owner);
    return name;
}

struct project *notifications_holder(const struct projects *projects, struct slice owner) {
    struct buffer name = notifications_holder_name(owner);
    struct project *holder = projects_find(projects, buffer_slice(&name));
    buffer_free(&name);
    return holder;
}

void notifications_load(const struct projects *projects, const struct project *holder) {
    struct slice name = project_name(holder);
    struct project *owner =
        project_is_of_settings(name) ? projects_find(projects, project_owner(name)) : NULL;
    if (owner != NULL) {
        owner->muted = (uint16_t)(~holder->quota & NOTIFY_ALL);
    }
}
