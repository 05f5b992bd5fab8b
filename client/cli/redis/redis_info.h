/* What a source reports about itself. A server may refuse any of these commands, in which case the
 * functions find nothing. */
#pragma once

#include "client/cli/redis/redis_source.h"

/* Returns the text of an INFO section, which the caller frees. */
struct buffer redis_info(struct redis_source *source, const char *section);
/* Returns the value of a line "name:value", or an empty slice. */
struct slice redis_info_field(const struct buffer *info, const char *name);
/* Adds up the numbers that follow each occurrence of `label`. */
uint64_t redis_info_sum(const struct buffer *info, const char *label);

/* Returns the number of keys in one database from the keyspace section. */
uint64_t redis_info_keys(const struct buffer *info, unsigned database);

/* A server's replication link to its primary. */
struct redis_link {
    enum {
        LINK_UNKNOWN, /* the server may be a replica, and does not report its link */
        LINK_NONE,    /* it is a primary */
        LINK_UP,
        LINK_SILENT, /* it is up, but the import has waited in vain for the primary's next ping */
        LINK_DOWN
    } state;
    uint64_t offset; /* in the replication stream, which includes the primary's periodic pings */
};

/* Fails only if the connection is lost. */
enum error_code redis_source_read_link(struct redis_source *source, struct redis_link *link,
                                       struct error *error);
bool redis_source_is_cluster_node(struct redis_source *source);
/* Counts the commands that have changed whole databases, which name no keys. */
uint64_t redis_source_count_flushes(struct redis_source *source);

/* These three add names to a set, up to a limit. */
void redis_source_missing_commands(struct redis_source *source, struct key_set *names);
void redis_source_libraries(struct redis_source *source, struct key_set *names);
/* Describes the clients whose last command may write, and ran within `seconds`. */
void redis_source_writers(struct redis_source *source, uint64_t seconds, struct key_set *names);
