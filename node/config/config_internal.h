/* Shared by config.c, which reads settings, config_environment.c and config_check.c. */
#pragma once

#include "node/config/config.h"

/* Sets one key from a line of the file; 0: from elsewhere. A key other than `node` may stand once
 * in the file. */
enum error_code config_assign(struct config *config, struct slice name, struct slice value,
                              unsigned line, struct error *error);
/* What is allowed there, in words. */
void config_key_range(enum config_key key, char *text, size_t size);
bool config_address_equal(const struct config_address *a, const struct config_address *b);

/* config_proxy.c. These zero all unused bytes, so that memcmp() can compare the results. */
bool config_parse_url(struct slice text, struct config_url *url);
bool config_parse_ips(struct slice text, struct config_ips *ips);
