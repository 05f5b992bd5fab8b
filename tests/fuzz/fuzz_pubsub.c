/* What other nodes send for PUBLISH and PUBSUB: feed events, records of subscriptions, or u32+
 * query and an answer. */
#include <stdlib.h>

#include "node/feed/channel_query.h"
#include "node/machine/keyspace/events.h"
#include "node/sessions/observe/statistics_report.h"
#include "node/sessions/tracking/redirect.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void read_events(struct slice bytes) {
    struct machine_event_cursor cursor = {0};
    struct machine_event event;
    struct slice channel, message;
    while (machine_event_next(bytes, &cursor, &event)) {
        if (machine_event_is_message(&event) &&
            !machine_message_decode(event.key, &channel, &message)) {
            abort();
        }
    }
}

static void run_query(const struct channel_query *query, struct slice answer) {
    struct channel_index index = {0};
    struct result result = {0};
    struct channel *channel =
        channel_index_join(&index, query->project, CHANNEL_PLAIN, slice_of("a"), 1);
    struct channel_tally tally = channel_query_answer(query, &index);
    (void)channel_tally_add(&tally, query, answer);
    (void)channel_tally_add(&tally, query, answer);
    channel_tally_result(&tally, query, &result);
    mem_free(statistics_report_of(answer).commands);
    (void)redirect_status_of(&result);
    (void)redirect_request_decode(answer, &(struct redirect_request){0});
    result_free(&result);
    buffer_free(&tally.answer);
    channel_index_leave(&index, channel);
}

static void mirror_records(struct slice records) {
    struct channel_index mirror = {0};
    (void)channel_index_import(&mirror, 1, records, 8192);
    (void)channel_index_import(&mirror, 2, records, 8192);
    channel_index_forget(&mirror, 1);
    (void)channel_index_receivers(&mirror, &mirror, slice_of(""), CHANNEL_PLAIN, slice_of("a"));
    channel_index_forget(&mirror, 2);
    if (mirror.bytes != 0 || mirror.projects.n_names != 0) {
        abort();
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct reader reader = reader_make(slice_make(data, size));
    struct channel_query query;
    mirror_records(reader.rest);
    if (machine_events_are_valid(reader.rest, UINT64_MAX)) {
        read_events(reader.rest);
    }
    if (channel_query_decode(reader_bytes(&reader), &query)) {
        run_query(&query, reader.rest);
    }
    return 0;
}
