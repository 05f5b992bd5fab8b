#include "node/machine/codec/project_kind.h"

#include "base/limits.h"

const struct project_kind_rule project_kinds[PROJECT_KINDS] = {
#define KIND(name, byte, ...) [byte] = {__VA_ARGS__},
#include "node/machine/codec/project_kinds.def"
};
