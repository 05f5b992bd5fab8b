/* Shared by config.c, which reads settings, config_environment.c and config_check.c. */
#pragma once

#include "node/config/config.h"

/* Sets one key. `line` is its line in the file, or 0 for an override. Only `node` may appear more
 * than once in the file. */
enum error_code config_assign(struct config *config, struct slice name, struct slice value,
                              unsigned line, struct error *error);
/* Describes the key's allowed values. */
void config_key_range(enum config_key key, char *text, size_t size);
bool config_address_equal(const struct config_address *a, const struct config_address *b);

/* config_memory.c: lowers the default sizes to fit the memory. Fails if max_memory is too low. */
enum error_code config_fit_memory(struct config *config, struct error *error);

/* config_proxy.c. These zero all unused bytes, so that memcmp() can compare the results. */
bool config_parse_url(struct slice text, struct config_url *url);
bool config_parse_ips(struct slice text, struct config_ips *ips);
