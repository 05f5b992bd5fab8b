/* Random operations, each of which is added to a batch and applied to the model. */
#pragma once

#include "tests/unit/node/machine/machine_model/model.h"

/* The project of the current transaction, or PROJECTS outside of one. */
extern unsigned transaction_project;

unsigned random_project(void);
uint8_t *random_value(size_t *size);
/* Returns an expiry time that is at most `past_ms` in the past, and often exactly now. */
uint64_t random_time(uint64_t now_ms, unsigned past_ms);

/* `quota` is for projects that the operation creates. */
void random_set(struct buffer *batch, uint64_t now_ms, uint64_t quota);
void random_delete(struct buffer *batch);
void random_clear(struct buffer *batch);
/* Sets a thousand keys that expire together, so that one purge step is not enough. */
void bulk_sets(struct buffer *batch, uint64_t now_ms, uint64_t quota);

/* Any other command that changes keys. */
void random_change(struct buffer *batch, uint64_t now_ms, uint64_t quota);

void random_administration(struct buffer *batch, uint64_t now_ms, uint64_t quota);
void set_with_token(struct buffer *batch, uint64_t now_ms, uint64_t quota);

void random_transaction(struct buffer *batch, uint64_t now_ms, uint64_t quota);
void random_atomic(struct buffer *batch, uint64_t now_ms, uint64_t quota);
void random_once(struct buffer *batch, uint64_t now_ms, uint64_t quota);
