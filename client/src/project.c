#include "client/src/project.h"

#include <stdlib.h>
#include <string.h>

#include "client/src/errors.h"
#include "client/src/url.h"
#include "protocol/slot.h"

enum { DATABASE_MAX = 15 };

static bool is_same(const struct identity *identity, const char *name, const char *token) {
    if (strcmp(identity->name, name) != 0 || (identity->token == NULL) != (token == NULL)) {
        return false;
    }
    return token == NULL || strcmp(identity->token, token) == 0;
}

static struct identity *identity_new(const char *name, const char *token) {
    size_t size = strlen(name) + 1;
    struct identity *identity = calloc(1, sizeof *identity + size);
    if (identity == NULL) {
        return NULL;
    }
    memcpy(identity->name, name, size);
    identity->slot = slot_of(slice_of(identity->name));
    identity->refs = 1;
    list_init(&identity->awaiting_creation);
    if (token != NULL) {
        identity->token = strdup(token);
        if (identity->token == NULL) {
            free(identity);
            return NULL;
        }
    }
    return identity;
}

/* Finds or creates an identity and returns a new reference, or NULL if out of memory. The caller
 * must hold the client's mutex. */
static struct identity *intern(ikv_client *client, const char *name, const char *token) {
    /* The hash omits the token, so that the search visits all identities of the project. */
    uint64_t hash = hash_bytes(slice_of(name));
    uint64_t name_id = 0;
    HASH_EACH_MATCH(struct identity, at, &client->identities, node, hash) {
        if (is_same(at, name, token)) {
            at->refs++;
            return at;
        }
        name_id = strcmp(at->name, name) == 0 ? at->name_id : name_id;
    }
    struct identity *identity = identity_new(name, token);
    if (identity != NULL) {
        identity->id = client->next_identity++;
        identity->name_id = name_id != 0 ? name_id : identity->id;
        hash_table_insert(&client->identities, &identity->node, hash);
    }
    return identity;
}

/* The caller must hold the client's mutex. */
static void release(ikv_client *client, struct identity *identity) {
    if (--identity->refs > 0) {
        return;
    }
    hash_table_remove(&client->identities, &identity->node);
    free(identity->token);
    free(identity);
}

void project_ref(struct ikv_project *project) {
    atomic_fetch_add(&project->refs, 1);
}

void project_unref(struct ikv_project *project) {
    if (atomic_fetch_sub(&project->refs, 1) != 1) {
        return;
    }
    ikv_client *client = project->client;
    pthread_mutex_lock(&client->mutex);
    release(client, project->identity);
    pthread_mutex_unlock(&client->mutex);
    hash_table_free(&project->order.last_claims);
    free(project);
    client_unref(client);
}

bool project_shard(const struct ikv_project *project, unsigned *shard) {
    const ikv_client *client = project->client;
    struct identity *identity = project->identity;
    if (!client->topology.known) {
        return false;
    }
    /* The shard is cached because the lookup scans all splits. */
    if (identity->slot_map_version != client->slot_map_version) {
        identity->slot_map_version = client->slot_map_version;
        identity->shard = slot_map_owner(&client->topology.slots, identity->slot);
    }
    *shard = identity->shard;
    return true;
}

static int check(const ikv_client *client, const char *name, const char *token,
                 enum ikv_level level, uint32_t max_stale_ms) {
    if (!url_is_project_name(name)) {
        return message_set(
            IKV_ERR_INVALID,
            "a project's name must be 1 to 128 characters of UTF-8, no control characters");
    }
    if (token != NULL && (token[0] == '\0' || strlen(token) >= URL_TOKEN_SIZE)) {
        return message_set(IKV_ERR_INVALID, "a token must have 1 to 1024 bytes");
    }
    if (token != NULL && client->options.secret != NULL) {
        /* Authenticating with a token would replace the credential of the shared connection. */
        return message_set(
            IKV_ERR_INVALID,
            "a project token cannot be used on a client that has a service or admin credential");
    }
    if (level != IKV_LINEARIZABLE && level != IKV_SESSION && level != IKV_EVENTUAL) {
        return message_set(
            IKV_ERR_INVALID,
            "invalid consistency level: expected IKV_LINEARIZABLE, IKV_SESSION or IKV_EVENTUAL");
    }
    if (max_stale_ms > INT32_MAX || (max_stale_ms > 0 && level != IKV_EVENTUAL)) {
        return message_set(IKV_ERR_INVALID,
                           "max_stale_ms requires IKV_EVENTUAL and must not exceed 2147483647");
    }
    return IKV_OK;
}

int ikv_project_open(ikv_client *client, const char *name, const char *token, enum ikv_level level,
                     uint32_t max_stale_ms, ikv_project **project) {
    if (project == NULL || client == NULL) {
        return message_set(IKV_ERR_INVALID, "client and project must not be NULL");
    }
    *project = NULL;
    if (client_is_forked(client)) {
        return message_set(IKV_ERR_FORKED, NULL);
    }
    if (name == NULL) {
        name = client->default_name != NULL ? client->default_name : "default";
        token = token != NULL ? token : client->default_token;
    }
    int error = check(client, name, token, level, max_stale_ms);
    if (error != IKV_OK) {
        return error;
    }
    struct ikv_project *made = calloc(1, sizeof *made);
    if (made == NULL) {
        return message_set(IKV_ERR_NOMEM, NULL);
    }
    pthread_mutex_lock(&client->mutex);
    made->identity = intern(client, name, token);
    pthread_mutex_unlock(&client->mutex);
    if (made->identity == NULL) {
        free(made);
        return message_set(IKV_ERR_NOMEM, NULL);
    }
    atomic_init(&made->refs, 1);
    client_ref(client);
    made->client = client;
    list_init(&made->order.requests);
    list_init(&made->order.clears);
    made->level = level;
    made->max_stale_ms = max_stale_ms;
    *project = made;
    return message_set(IKV_OK, NULL);
}

int ikv_project_select(ikv_project *project, unsigned database, ikv_project **selected) {
    if (project == NULL || selected == NULL) {
        return message_set(IKV_ERR_INVALID, "project and selected must not be NULL");
    }
    *selected = NULL;
    if (database > DATABASE_MAX) {
        return message_set(IKV_ERR_INVALID, "the database must be 0 to 15");
    }
    int error = ikv_project_open(project->client, project->identity->name, project->identity->token,
                                 project->level, project->max_stale_ms, selected);
    if (*selected != NULL) {
        (*selected)->database = (int)database;
        (*selected)->creates = project->creates;
        (*selected)->keeps_order = project->keeps_order;
    }
    return error;
}

int ikv_project_create_on_use(ikv_project *project) {
    if (project == NULL || project->identity->token != NULL) {
        return message_set(IKV_ERR_INVALID,
                           "only a handle without a project token can create its project");
    }
    project->creates = true;
    return message_set(IKV_OK, NULL);
}

int ikv_project_keep_order(ikv_project *project) {
    if (project == NULL) {
        return message_set(IKV_ERR_INVALID, "the project handle is NULL");
    }
    project->keeps_order = true;
    return message_set(IKV_OK, NULL);
}

void ikv_project_close(ikv_project *project) {
    if (project != NULL && !client_is_forked(project->client)) {
        project_unref(project);
    }
}

const char *ikv_project_name(const ikv_project *project) {
    return project->identity->name;
}
