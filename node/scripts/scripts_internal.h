/* Shared by the files of this room only: scripts.c (who runs when), batch.c (what a sandbox is told
 * and what it answers). */
#pragma once

#include "node/scripts/messages.h"
#include "node/scripts/recent_texts.h"
#include "node/scripts/scripts.h"

enum {
    SCRIPTS_BATCH = 256,           /* scripts that run in one go */
    SCRIPTS_BATCH_BYTES = 1 << 20, /* of their calls, and of what they did; or a single one */
    SCRIPTS_WAIT_MS = 3000,        /* without having had an effect, before it is refused */
    SCRIPTS_PATIENCE = 2, /* times that a script is lost before other writes wait for it ... */
    SCRIPTS_HOLD_MS = 20, /* ... so long, and longer the next time, up to ... */
    SCRIPTS_HOLD_MAX_MS = 100,
    SCRIPTS_READ_TRIES = 8, /* of one that may not write, until nothing more is asked for */
    SCRIPTS_LINES = 1024    /* lists of lines, by project */
};
/* Calls that wait, of all projects together: each has a fair share. */
#define SCRIPTS_WAITING_BYTES ((uint64_t)64 << 20)
/* Counts for each call besides its size. */
#define SCRIPTS_CALL_BYTES 1024
/* Of those that may not write, at this node. */
#define SCRIPTS_RECENT_BYTES ((size_t)4 << 20)

/* The text of a script. */
struct batch_text {
    struct slice sha;
    struct slice text;
    bool is_known;
    bool is_stored; /* the shard has it */
    bool is_good;   /* it is Lua */
};

/* One call of a script. */
struct run {
    struct list_node link;
    struct router_script script; /* with its command */
    struct op *op;               /* of one that may not write, else NULL */
    struct command command;      /* points into script.command or the op's */
    struct script_call call;
    uint64_t since_ms;
    struct buffer asked; /* keys that it asked for besides those that it named: u32+ each */
    uint32_t n_asked;
    unsigned tries;
    bool asks_anew; /* in the present try */
    bool is_lost;   /* it was applied, and had no effect */
    bool is_taken;  /* a batch has begun with it */

    /* What a sandbox says that it did, while batch_take() looks at that. */
    struct slice effects; /* a SCRIPT command */
    struct slice reply;
    bool is_pure; /* no key is concerned */
};

enum line_state {
    LINE_WAITS,    /* for scripts, or for a sandbox */
    LINE_HOLDS,    /* until other writes are done; those that come wait */
    LINE_READS,    /* the keys that its batch names */
    LINE_RUNS,     /* in a sandbox */
    LINE_ENDS,     /* that one is done with it; what it asked for may still be read */
    LINE_PROPOSED, /* what the batch did is in the log */
    LINE_DONE      /* ... or is to be, as soon as the leader takes it */
};

/* The scripts of a project, in their order; those that may not write have a line of their own, and
 * run one by one. */
struct line {
    struct list_node link;   /* among those with the same hash */
    struct list_node queued; /* among those that wait for a sandbox */
    struct scripts *scripts;
    unsigned shard;
    bool is_reads;
    enum line_state state;
    struct list_node waiting; /* struct run */
    uint64_t bytes;           /* of all its calls, as counted for its share */
    uint64_t not_before_ms;   /* it had more than its share of a sandbox */
    uint64_t until_ms;        /* LINE_RUNS: its sandbox is ended then */
    uint64_t hold_until_ms;   /* other writes wait for it until then, 0: they do not */

    /* The batch under way. */
    struct list_node batch;
    struct list_node over; /* runs that are answered; keys and texts below stand in them */
    struct slice *keys;    /* that `rows` reads, in its order */
    uint32_t n_keys;
    struct op rows;   /* reads the keys */
    struct op texts;  /* reads the texts of scripts, and how much they take */
    struct op row;    /* reads a key that is asked for */
    unsigned n_reads; /* of these, under way */
    struct result rows_read;
    struct result texts_read;
    struct result row_read;
    unsigned n_alone; /* so many of the next run alone: one of them did harm */
    bool may_publish; /* the node has admitted a message, so the feature level allows them */
    bool is_asked;    /* the sandbox waits for a key */
    bool has_begun;   /* it has the batch, and is no longer being started */
    bool is_told;     /* ... was told to end, since the batch takes too long */
    bool is_killed;   /* by SCRIPT KILL */
    struct batch_text *batch_texts; /* of its scripts, each once */
    uint32_t n_texts;
    uint64_t texts_used; /* bytes of those that the shard has */
    struct payload *effects;
    uint64_t index; /* of their entry */

    size_t name_size;
    uint8_t name[]; /* of the project */
};

struct scripts {
    struct scripts_options options;
    struct list_node lines[SCRIPTS_LINES];
    struct list_node queue;     /* of lines */
    struct list_node busy;      /* of lines with a batch under way */
    struct list_node submitted; /* struct run, by scripts_submit() */
    struct recent_texts *recent;
    uint64_t waiting_bytes;
    unsigned n_reading; /* lines that have a sandbox for certain */
};

static inline struct slice line_name(const struct line *line) {
    return slice_make(line->name, line->name_size);
}

/* batch.c */

/* Answers all with the same error. */
void batch_refuse(struct line *line, const struct result *why);
/* Submits what the batch needs to know. */
void batch_read(struct line *line);
/* All has been read: the frame for a sandbox; false: there is nothing to run. Then all are
 * answered, or wait again, or line->effects says that their texts are not known. */
bool batch_write(struct line *line, struct buffer *frame);
/* The sandbox asks for a key. */
void batch_ask(struct line *line, struct slice key);
/* The row has been read: the frame with it. False: it could not be read, and all are answered. */
bool batch_answer(struct line *line, struct buffer *frame);
/* What the sandbox says that the scripts did: answers those that saw no key, and makes entries of
 * the others. Those that it did not come to wait again. False: it talks nonsense. */
bool batch_take(struct line *line, struct slice done);

/* scripts.c */

/* Answers a script and forgets it. Moves the result. */
void run_answer(struct line *line, struct run *run, struct result *result);
void run_refuse(struct line *line, struct run *run, enum error_code code, const char *text);
/* Those of the batch from there on wait again, before the others. */
void run_again(struct line *line, struct list_node *from);
/* Those of the batch are to run one by one. */
void run_alone(struct line *line);
