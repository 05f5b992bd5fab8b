#include "node/commands/data/other_types.h"

#include <strings.h>

static const struct {
    const char *type;
    const char *commands; /* separated by spaces */
} families[] = {
    {"the expiry of hash fields",
     "hexpire hexpireat hexpiretime hgetex hpersist hpexpire hpexpireat "
     "hpexpiretime hpttl hsetex httl"},
    {"the debugging commands of HyperLogLog", "pfdebug pfselftest"},
    {"this command of Redis 8", "hgetdel xackdel xdelex"},
    {"geospatial indexes", "geoadd geodist geohash geopos georadius georadius_ro georadiusbymember "
                           "georadiusbymember_ro geosearch geosearchstore"},
    {"SORT", "sort sort_ro"},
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
            error_set(error, ERROR_GENERIC, "unknown command '%.*s': invoke-kv does not support %s",
                      (int)name.size, (const char *)name.data, families[i].type);
            return true;
        }
    }
    return false;
}
