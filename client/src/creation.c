#include "client/src/creation.h"

#include "client/src/project.h"
#include "protocol/health/reason.h"

static bool is_transient(int error) {
    return error == IKV_ERR_TIMEOUT || error == IKV_ERR_UNREACHABLE || error == IKV_ERR_NO_LEADER ||
           error == IKV_ERR_BUSY;
}

static void on_create_reply(void *data, ikv_reply *reply) {
    struct ikv_project *project = data;
    struct identity *identity = project->identity;
    int error = ikv_reply_error(reply);
    const char *text = ikv_reply_message(reply);
    bool exists = error == IKV_OK || reason_of(text) == REASON_PROJECT_EXISTS;
    identity->is_being_created = false;
    LIST_DRAIN(struct request, request, &identity->awaiting_creation, link) {
        if (exists && request->attempts == 0) {
            request->attempts++;
            request_wait(request, &project->client->to_route);
        } else if (exists) { /* A node that lags may still not know the project. */
            request_retry(request, request->last_error, NULL);
        } else if (is_transient(error)) {
            request_retry(request, error, text);
        } else {
            request_end(request, request->maybe_applied ? IKV_ERR_UNKNOWN_OUTCOME : error, text);
        }
    }
    project_unref(project);
}

/* This is a node command, because a node without lanes refuses to enter a missing project. */
static bool start_creating(struct ikv_project *project) {
    ikv_client *client = project->client;
    ikv_bytes argv[] = {ikv_text("PROJECT"), ikv_text("CREATE"), ikv_text(project->identity->name)};
    struct request *request = request_new(NULL, 3, argv);
    if (request == NULL) {
        return false;
    }
    request->control = true;
    request->retry_safe = true; /* A second attempt finds that the project exists. */
    request->refuses_tokens = true;
    request->named_project = project->identity->name_id;
    project_ref(project);
    request_submit_internal(client, request, client->options.timeout_ms, on_create_reply, project);
    return true;
}

bool creation_recover(struct request *request, const char *text) {
    struct ikv_project *project = request->project;
    if (project == NULL || !project->creates || request->is_internal ||
        reason_of(text) != REASON_NO_PROJECT) {
        return false;
    }
    struct identity *identity = project->identity;
    identity->is_being_created = identity->is_being_created || start_creating(project);
    if (!identity->is_being_created) {
        return false;
    }
    request_note_error(request, IKV_ERR_TIMEOUT, "timed out waiting for the project to be created");
    request_wait(request, &identity->awaiting_creation);
    return true;
}
