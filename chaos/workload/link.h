/* A logical client's connection to the cluster, through libinvokekv or over plain RESP to one node
 * at a time. Not thread-safe. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include <invoke_kv.h>

#include "base/prng.h"
#include "chaos/workload/answer.h"

enum { LINK_WORDS = 40 };

struct link_nodes {
    unsigned n;
    char names[16][80]; /* HOST:PORT */
};

/* Returns false if `text` is not a list of HOST:PORT. */
bool link_nodes_parse(struct link_nodes *nodes, const char *text);

struct link;

/* The arguments of a command. The caller owns their bytes. */
struct words {
    size_t n;
    ikv_bytes list[LINK_WORDS];
};

struct words words_make(size_t n, const char *const *texts);
void words_add(struct words *words, const void *data, size_t size);
void words_add_text(struct words *words, const char *text);

/* Opens a link through the library. The caller owns the client, which must outlive the link. */
struct link *link_open_library(ikv_client *client, enum ikv_level level, uint32_t max_stale_ms,
                               uint32_t timeout_ms);
/* Opens a RESP link, initially to a random node. `level` holds the arguments of CONSISTENCY, or is
 * NULL. */
struct link *link_open_resp(const struct link_nodes *nodes, struct prng *prng, const char *level,
                            uint32_t timeout_ms);
void link_free(struct link *link);
bool link_is_library(const struct link *link);
/* HOST:PORT of the node that the next command goes to; NULL with the library. */
const char *link_node(const struct link *link);
/* Closes a RESP connection, so that the next command goes to another node. */
void link_move(struct link *link);
/* Like link_move(), to the node with this index modulo the number of nodes. */
void link_move_to(struct link *link, unsigned node);
/* Sets the arguments of CONSISTENCY for the next RESP connection. */
void link_set_level(struct link *link, const char *level);
/* Selects the database of the following commands, which is initially 0. */
void link_select(struct link *link, unsigned database);

/* Runs a command on the project's keys. A read with an unknown outcome gets ANSWER_FAIL. */
void link_command(struct link *link, const char *project, const struct words *words, bool is_write,
                  struct answer *answer);
/* Runs the commands as a transaction. The result is the array of their replies, or nil if a watched
 * key has changed. The library watches the `n_watched` keys by `versions`. Over RESP, the caller
 * sends WATCH with link_command(). */
void link_transaction(struct link *link, const char *project, const struct words *commands,
                      size_t n, const char *const *keys, const uint64_t *versions, size_t n_watched,
                      bool is_write, struct answer *answer);
/* Runs a command without keys, such as PROJECT CREATE. Writes are never resent. */
void link_admin(struct link *link, const struct words *words, bool is_write, struct answer *answer);
