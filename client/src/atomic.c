/* Implements ikv_atomic() by encoding its parts as the arguments of an ATOMIC command. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/src/call.h"
#include "client/src/errors.h"

enum { PARTS_MAX = 1000, ARGS_PER_PART = 5, NUMBER_SIZE = 24 };

/* The command's arguments, with a buffer for one formatted number per part. */
struct atomic_args {
    size_t argc;
    ikv_bytes argv[1 + PARTS_MAX * ARGS_PER_PART];
    char numbers[PARTS_MAX][NUMBER_SIZE];
};

static const char *const names[] = {
    [IKV_PART_CHECK] = "CHECK",  [IKV_PART_EQUAL] = "EQUAL", [IKV_PART_GET] = "GET",
    [IKV_PART_SET] = "SET",      [IKV_PART_SUM] = "SUM",     [IKV_PART_DELETE] = "DEL",
    [IKV_PART_EXPIRE] = "EXPIRE"};

static int refuse(size_t number, int error, const char *reason) {
    char text[128];
    snprintf(text, sizeof text, "part %zu: %s", number, reason);
    return message_set(error, text);
}

static int check_part(const ikv_part *part, size_t number) {
    bool has_ttl = part->type == IKV_PART_SET || part->type == IKV_PART_EXPIRE;
    int64_t min_ttl_ms = part->type == IKV_PART_SET ? IKV_KEEP_TTL : 0;
    if (part->type < IKV_PART_CHECK || part->type > IKV_PART_EXPIRE) {
        return refuse(number, IKV_ERR_INVALID,
                      "invalid part type: expected an IKV_PART_* constant");
    }
    if (part->type == IKV_PART_CHECK && part->version > INT64_MAX) {
        return refuse(number, IKV_ERR_INVALID, "invalid version: it must be below 2^63");
    }
    if (has_ttl && part->ttl_ms < min_ttl_ms) {
        return refuse(
            number, IKV_ERR_INVALID,
            "invalid time to live: ttl_ms must be 0 or more, or IKV_KEEP_TTL for IKV_PART_SET");
    }
    int error = call_check_key(part->key);
    if (error != IKV_OK) {
        char reason[96];
        snprintf(reason, sizeof reason, "%s", ikv_last_message());
        return refuse(number, error, reason);
    }
    return IKV_OK;
}

static void add_arg(struct atomic_args *args, ikv_bytes arg) {
    args->argv[args->argc++] = arg;
}

static void add_number(struct atomic_args *args, size_t part, int64_t number) {
    char *text = args->numbers[part];
    snprintf(text, NUMBER_SIZE, "%" PRId64, number);
    add_arg(args, ikv_text(text));
}

static void add_part(struct atomic_args *args, const ikv_part *part, size_t i) {
    bool persists = part->type == IKV_PART_EXPIRE && part->ttl_ms == 0;
    add_arg(args, ikv_text(persists ? "PERSIST" : names[part->type]));
    add_arg(args, part->key);
    if (part->type == IKV_PART_SET || part->type == IKV_PART_EQUAL) {
        add_arg(args, part->value);
    } else if (part->type == IKV_PART_CHECK) {
        add_number(args, i, (int64_t)part->version);
    } else if (part->type == IKV_PART_SUM) {
        add_number(args, i, part->number);
    }
    if (part->type != IKV_PART_SET && part->type != IKV_PART_EXPIRE) {
        return;
    }
    if (part->ttl_ms > 0) {
        add_arg(args, ikv_text("PX"));
        add_number(args, i, part->ttl_ms);
    } else if (part->ttl_ms == IKV_KEEP_TTL) {
        add_arg(args, ikv_text("KEEPTTL"));
    }
}

static int call_atomic(ikv_project *project, const ikv_part *parts, size_t n, struct call *call) {
    if (n < 1 || n > PARTS_MAX || parts == NULL) {
        return call_refuse(
            call,
            n > PARTS_MAX
                ? message_set(IKV_ERR_TOO_BIG, "the atomic operation has more than 1000 parts")
                : message_set(IKV_ERR_INVALID, "the atomic operation has no parts"));
    }
    for (size_t i = 0; i < n; i++) {
        int error = check_part(&parts[i], i + 1);
        if (error != IKV_OK) {
            return call_refuse(call, error);
        }
    }
    struct atomic_args *args = malloc(sizeof *args);
    if (args == NULL) {
        return call_refuse(call, message_set(IKV_ERR_NOMEM, NULL));
    }
    args->argc = 0;
    add_arg(args, ikv_text("ATOMIC"));
    for (size_t i = 0; i < n; i++) {
        add_part(args, &parts[i], i);
    }
    int error = call_command(project, CALL_WRITES, args->argc, args->argv, call);
    free(args);
    return error;
}

int ikv_atomic(ikv_project *project, const ikv_part *parts, size_t n, uint32_t timeout_ms,
               size_t *unmet, ikv_reply **reply) {
    struct call call = {.timeout_ms = timeout_ms};
    int error = call_atomic(project, parts, n, &call);
    size_t number = 0;
    if (error == IKV_OK) {
        const ikv_value *value = ikv_reply_value(call.reply);
        bool is_check = value->type == IKV_INTEGER && value->integer > 0;
        number = is_check ? (size_t)value->integer : 0;
        error = is_check || value->type == IKV_ARRAY ? IKV_OK : call_unexpected_reply(&call);
    }
    if (unmet != NULL) {
        *unmet = number;
    }
    return call_return_reply(&call, error, reply);
}

int ikv_atomic_async(ikv_project *project, const ikv_part *parts, size_t n, uint32_t timeout_ms,
                     ikv_callback callback, void *data) {
    struct call call = {
        .timeout_ms = timeout_ms, .is_async = true, .callback = callback, .data = data};
    return call_atomic(project, parts, n, &call);
}
