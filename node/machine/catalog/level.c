#include "node/machine/catalog/level.h"

#include "node/machine/catalog/settings.h"

void catalog_set_level(struct catalog *catalog, unsigned level) {
    unsigned before = catalog->state.level;
    catalog->state.level = level;
    STATEMENT_QUEUE(&catalog->statements, STATEMENT_LEVEL_PUT, SQL_NUMBER(level));
    if (before < MACHINE_LEVEL_6 && level >= MACHINE_LEVEL_6) {
        settings_migrate(catalog);
    }
}
