/* Creates a project when a request of a handle from ikv_project_create_on_use() finds it missing.
 *
 * The request then runs again. A write keeps its sequence number, so it is applied once even if an
 * earlier attempt arrives after the creation. */
#pragma once

#include "client/src/request.h"

/* Handles the error `text` of a request. Returns true if the request now waits for its project to
 * be created, and false if the error is final. */
bool creation_recover(struct request *request, const char *text);
