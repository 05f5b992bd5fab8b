/* The input is a URL, a line feed and a body. Whatever the REST decoder accepts must be exactly as
 * many RESP commands as it reports. Any RESP reply must become valid JSON, and a single event. */
#include <stdlib.h>

#include "base/json.h"
#include "node/http/api/rest_codec.h"
#include "node/http/server/reply.h"

static void expect(bool holds) {
    if (!holds) {
        abort();
    }
}

static void check_reply(struct slice reply) {
    struct buffer out = {0};
    for (int is_base64 = 0; is_base64 < 2; is_base64++) {
        struct slice rest = reply;
        rest_put_reply(&(struct rest_writer){.out = &out, .is_base64 = is_base64}, &rest);
        expect(rest.size == 0 &&
               (json_is_value(buffer_slice(&out)) || reply.size > JSON_DEPTH_MAX));
        out.size = 0;
    }
    rest_put_event(&out, reply);
    struct slice event = slice_make(out.data, out.size - 1);
    expect(!slice_contains(event, "\n\n") && !slice_contains(event, "\r"));
    buffer_free(&out);
}

/* Returns the number of RESP values that it has consumed. */
static unsigned check_replies(struct slice *rest) {
    unsigned count = 0;
    for (size_t size; (size = reply_size(*rest)) != 0 && size != SIZE_MAX; count++) {
        check_reply(slice_make(rest->data, size));
        reply_skip(rest);
    }
    return count;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct slice body = slice_make(data, size);
    struct slice query = slice_cut(&body, '\n');
    struct slice path = slice_cut(&query, '?');
    struct rest_commands commands = {0};
    struct error error;
    if (rest_decode(path, query, body, &commands, &error) == ERROR_NONE) {
        struct slice rest = buffer_slice(&commands.resp);
        expect(check_replies(&rest) ==
               commands.count + (commands.kind == REST_TRANSACTION ? 2U : 0U));
        expect(commands.count > 0 && rest.size == 0);
        for (struct reader at = reader_make(buffer_slice(&commands.rejected)); !reader_done(&at);) {
            expect(commands.kind == REST_PIPELINE && reader_u32(&at) < commands.count);
        }
    }
    rest_commands_free(&commands);
    (void)check_replies(&body);
    return 0;
}
