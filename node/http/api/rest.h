/* Serves the Upstash REST protocol, which docs/upstash.md describes. */
#pragma once

#include "node/http/server/http_internal.h"

/* These implement is_rest and answer_rest of struct http_api. */
bool rest_matches_request(const struct http_request *request);
void rest_answer(struct exchange *exchange);
/* Handles POST /api/v1/command, whose caller the API has identified. */
bool rest_run_api_command(struct exchange *exchange);
