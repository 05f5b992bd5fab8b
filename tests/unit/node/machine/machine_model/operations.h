/* Random operations: each goes into a batch and through the model. */
#pragma once

#include "tests/unit/node/machine/machine_model/model.h"

/* Within a transaction the project that all operations are about, otherwise PROJECTS. */
extern unsigned transaction_project;

unsigned random_project(void);
uint8_t *random_value(size_t *size);
/* For an expiry: often this very millisecond, from `past_ms` before it on. */
uint64_t random_time(uint64_t now_ms, unsigned past_ms);

/* `quota` is for projects that the operation creates. */
void random_set(struct buffer *batch, uint64_t now_ms, uint64_t quota);
void random_delete(struct buffer *batch);
void random_clear(struct buffer *batch);
/* A thousand keys that expire together, so that more fall due than one step removes. */
void bulk_sets(struct buffer *batch, uint64_t now_ms, uint64_t quota);

/* Any other command that changes keys. */
void random_change(struct buffer *batch, uint64_t now_ms, uint64_t quota);

void random_administration(struct buffer *batch, uint64_t now_ms, uint64_t quota);
void set_with_token(struct buffer *batch, uint64_t now_ms, uint64_t quota);

void random_transaction(struct buffer *batch, uint64_t now_ms, uint64_t quota);
void random_atomic(struct buffer *batch, uint64_t now_ms, uint64_t quota);
void random_once(struct buffer *batch, uint64_t now_ms, uint64_t quota);
