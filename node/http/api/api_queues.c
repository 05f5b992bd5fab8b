/* The routes that inspect job queues, and retry or cancel their jobs. */
#include "node/http/api/api.h"
#include "protocol/commands/queue.h"

/* Appends an object with the queue's name and counts. */
static bool put_queue(struct exchange *exchange, struct slice key, struct buffer *out) {
    static const char *const names[] = {QUEUE_STATE_NAMES, "oldest_due_age_ms"};
    const struct slice argv[] = {slice_of("QINFO"), key};
    struct slice reply;
    if (!api_call(exchange, 2, argv, &reply)) {
        return false;
    }
    size_t skipped = slice_has_prefix(key, QUEUE_PREFIX) ? QUEUE_PREFIX_SIZE : 0;
    json_open(out, NULL, '{');
    json_put_bytes(out, "name", slice_make(key.data + skipped, key.size - skipped));
    json_put_bytes(out, "key", key);
    (void)reply_next(&reply);
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        reply_skip(&reply);
        int64_t number = reply_next(&reply).integer;
        json_put_optional(out, names[i], number >= 0, (uint64_t)number);
    }
    json_close(out, '}');
    return true;
}

/* Frees the body, which is built separately because a later command may still fail. */
static bool respond(struct exchange *exchange, bool is_ok, struct buffer *body) {
    if (is_ok) {
        buffer_put_u8(body, '\n');
        buffer_append_slice(api_json(exchange), buffer_slice(body));
    }
    buffer_free(body);
    return is_ok;
}

static bool get_queue(struct exchange *exchange) {
    struct buffer body = {0};
    return api_open_project(exchange) &&
           respond(exchange, put_queue(exchange, api_param(exchange, "key")->text, &body), &body);
}

/* Consumes an entry of BROWSE, and returns whether it is a queue. */
static bool next_is_queue(struct slice *page, struct slice *key) {
    enum { TYPE_AT = 5 };
    bool is_queue = false;
    int64_t n = reply_next(page).integer;
    *key = reply_next(page).text;
    for (int64_t i = 1; i < n; i++) {
        struct slice text = reply_next(page).text;
        is_queue = is_queue || (i == TYPE_AT && slice_equal(text, slice_of("queue")));
    }
    return is_queue;
}

static bool put_queues(struct exchange *exchange, struct slice page, struct buffer *out) {
    (void)reply_next(&page);
    const struct reply next = reply_next(&page);
    json_open(out, NULL, '{');
    json_open(out, "queues", '[');
    for (int64_t n = reply_next(&page).integer; n > 0; n--) {
        struct slice key;
        if (next_is_queue(&page, &key) && !put_queue(exchange, key, out)) {
            return false;
        }
    }
    json_close(out, ']');
    api_put_next(out, &next);
    json_close(out, '}');
    return true;
}

static bool get_queues(struct exchange *exchange) {
    const struct slice argv[] = {slice_of("BROWSE"), slice_of(QUEUE_PREFIX), slice_of("FROM"),
                                 api_param(exchange, "after")->text};
    struct slice reply;
    if (!api_open_project(exchange) || !api_call(exchange, 4, argv, &reply)) {
        return false;
    }
    struct buffer page = {0}, body = {0};
    buffer_assign(&page, reply); /* The next command overwrites the reply. */
    bool is_ok = put_queues(exchange, buffer_slice(&page), &body);
    buffer_free(&page);
    return respond(exchange, is_ok, &body);
}

static void put_job(struct buffer *out, struct slice *reply) {
    static const char *const names[] = {QUEUE_FIELD_NAMES};
    (void)reply_next(reply);
    json_open(out, NULL, '{');
    for (unsigned i = 0; i < QUEUE_FIELDS; i++) {
        const struct reply field = reply_next(reply);
        if (field.kind == REPLY_INTEGER) {
            json_put_integer(out, names[i], field.integer);
        } else {
            json_put_bytes(out, names[i], field.text);
        }
    }
    json_close(out, '}');
}

static bool get_jobs(struct exchange *exchange) {
    const struct api_value *state = api_param(exchange, "state");
    struct api_number_text limit;
    const struct slice argv[] = {
        slice_of("QLIST"),    api_param(exchange, "key")->text,
        slice_of("CURSOR"),   api_param(exchange, "after")->text,
        slice_of("COUNT"),    api_number(&limit, api_param(exchange, "limit")->number),
        slice_of("TRUNCATE"), slice_of("4096"),
        slice_of("STATE"),    state->text};
    struct slice reply;
    if (!api_open_project(exchange) ||
        !api_call(exchange, state->number > 0 ? 10 : 8, argv, &reply)) {
        return false;
    }
    struct buffer *out = api_json(exchange);
    (void)reply_next(&reply);
    const struct reply next = reply_next(&reply);
    json_open(out, NULL, '{');
    json_open(out, "jobs", '[');
    for (int64_t n = reply_next(&reply).integer; n > 0; n--) {
        put_job(out, &reply);
    }
    json_close(out, ']');
    api_put_next(out, &next);
    json_end_line(out);
    return true;
}

static bool change_jobs(struct exchange *exchange, const char *command, struct slice *reply) {
    const struct api_value *id = api_param(exchange, "id");
    const struct slice argv[] = {slice_of(command), api_param(exchange, "key")->text, id->text};
    return api_open_project(exchange) && api_call(exchange, id->is_given ? 3 : 2, argv, reply);
}

static bool retry_jobs(struct exchange *exchange) {
    struct slice reply;
    if (!change_jobs(exchange, "QRETRY", &reply)) {
        return false;
    }
    struct buffer *out = api_json(exchange);
    json_open(out, NULL, '{');
    json_put_integer(out, "retried", reply_next(&reply).integer);
    json_end_line(out);
    return true;
}

static bool cancel_job(struct exchange *exchange) {
    struct slice reply;
    if (!change_jobs(exchange, "QCANCEL", &reply)) {
        return false;
    }
    exchange->reply.status = 204;
    return true;
}

/* --- routes ----------------------------------------------------------------------------------- */

#define KEY                                                                                        \
    API_FIELD("key", TEXT, "the queue's key, such as kv:queue:emails", .is_required = true,        \
              .min = 1)
#define AFTER API_FIELD("after", CURSOR, "the `next` value of the previous page")

static const struct api_field queue_response[] = {API_ALWAYS("name", API_TEXT),
                                                  API_ALWAYS("key", API_TEXT),
                                                  API_ALWAYS("due", API_NUMBER),
                                                  API_ALWAYS("delayed", API_NUMBER),
                                                  API_ALWAYS("active", API_NUMBER),
                                                  API_ALWAYS("dead", API_NUMBER),
                                                  API_OR_NULL("oldest_due_age_ms", API_NUMBER),
                                                  {0}};
static const struct api_field queues_response[] = {
    API_FIELD("queues", LIST, NULL, .is_required = true, .members = queue_response),
    API_OR_NULL("next", API_CURSOR),
    {0}};
static const struct api_field job_members[] = {
    API_ALWAYS("id", API_TEXT),           API_ALWAYS("payload", API_TEXT),
    API_ALWAYS("state", API_TEXT),        API_ALWAYS("time_ms", API_NUMBER),
    API_ALWAYS("attempt", API_NUMBER),    API_ALWAYS("attempts", API_NUMBER),
    API_ALWAYS("backoff_ms", API_NUMBER), API_ALWAYS("created_ms", API_NUMBER),
    API_ALWAYS("error", API_TEXT),        {0}};
static const struct api_field jobs_response[] = {
    API_FIELD("jobs", LIST, NULL, .is_required = true, .members = job_members),
    API_OR_NULL("next", API_CURSOR),
    {0}};
static const struct api_field retry_response[] = {API_ALWAYS("retried", API_NUMBER), {0}};

static const struct api_route routes[] = {
    {"GET", "/queues", get_queues, API_READER, .help = "Lists job queues with their counts",
     .response = queues_response, .query = {API_PROJECT, API_DATABASE, AFTER}},
    {"GET", "/queue", get_queue, API_READER,
     .help = "Returns a queue's counts and the age of its oldest due job",
     .response = queue_response, .query = {API_PROJECT, API_DATABASE, KEY}},
    {"GET", "/queue/jobs", get_jobs, API_READER,
     .help = "Lists a queue's jobs with the first 4 KiB of each payload", .response = jobs_response,
     .query = {API_PROJECT, API_DATABASE, KEY,
               API_FIELD("state", CHOICE, "list only jobs in this state",
                         .choices = "any due delayed active dead"),
               AFTER,
               API_FIELD("limit", NUMBER, "maximum number of jobs", .min = 1,
                         .max = QUEUE_BATCH_MAX, .default_value = 100)}},
    {"POST", "/queue/retry", retry_jobs, API_WRITER,
     .help = "Makes one job, or the oldest 1,000 dead letters, due now", .response = retry_response,
     .query = {API_PROJECT, API_DATABASE, KEY,
               API_FIELD("id", TEXT, "the ID of a dead letter or a delayed job")}},
    {"DELETE", "/queue/job", cancel_job, API_WRITER, .help = "Removes a job if it exists",
     .status = 204,
     .query = {API_PROJECT, API_DATABASE, KEY,
               API_FIELD("id", TEXT, "the job's ID", .is_required = true, .min = 1)}},
};

const struct api_route_table api_queues = API_ROUTE_TABLE(routes);
