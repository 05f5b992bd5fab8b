#include "node/commands/data/other_types.h"

#include <strings.h>

static const struct {
    const char *type;
    const char *commands; /* separated by spaces */
} families[] = {
    {"hashes", "hdel hexists hexpire hexpireat hexpiretime hget hgetall hgetdel hgetex hincrby "
               "hincrbyfloat hkeys hlen hmget hmset hpersist hpexpire hpexpireat hpexpiretime "
               "hpttl hrandfield hscan hset hsetex hsetnx hstrlen httl hvals"},
    {"lists", "blmove blmpop blpop brpop brpoplpush lindex linsert llen lmove lmpop lpop lpos "
              "lpush lpushx lrange lrem lset ltrim rpop rpoplpush rpush rpushx"},
    {"sets", "sadd scard sdiff sdiffstore sinter sintercard sinterstore sismember smembers "
             "smismember smove spop srandmember srem sscan sunion sunionstore"},
    {"sorted sets",
     "bzmpop bzpopmax bzpopmin zadd zcard zcount zdiff zdiffstore zincrby zinter zintercard "
     "zinterstore zlexcount zmpop zmscore zpopmax zpopmin zrandmember zrange zrangebylex "
     "zrangebyscore zrangestore zrank zrem zremrangebylex zremrangebyrank zremrangebyscore "
     "zrevrange zrevrangebylex zrevrangebyscore zrevrank zscan zscore zunion zunionstore"},
    {"streams", "xack xackdel xadd xautoclaim xclaim xdel xdelex xgroup xinfo xlen xpending xrange "
                "xread xreadgroup xrevrange xsetid xtrim"},
    {"geospatial indexes", "geoadd geodist geohash geopos georadius georadius_ro georadiusbymember "
                           "georadiusbymember_ro geosearch geosearchstore"},
    {"collections", "sort sort_ro"},
};

static bool contains(struct slice words, struct slice name) {
    while (words.size > 0) {
        struct slice word = slice_cut(&words, ' ');
        if (word.size == name.size &&
            strncasecmp((const char *)word.data, (const char *)name.data, name.size) == 0) {
            return true;
        }
    }
    return false;
}

bool other_types_refuse(struct slice name, struct error *error) {
    for (size_t i = 0; i < sizeof families / sizeof families[0]; i++) {
        if (contains(slice_of(families[i].commands), name)) {
            /* Clients that probe for a command look for the first words. */
            error_set(
                error, ERROR_GENERIC,
                "unknown command '%.*s': invoke-kv holds strings only and does not support %s",
                (int)name.size, (const char *)name.data, families[i].type);
            return true;
        }
    }
    return false;
}
