/* Passes the RESP2 replies of a whole pipeline to its generator and to coverage.h. */
#pragma once

#include "tests/generator/generator.h"

void replies_check(struct generator *generator, struct slice replies);
