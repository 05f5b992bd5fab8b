#include "node/sessions/auth/token_locator.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/number.h"
#include "node/lsm/row/digest.h"
#include "protocol/slot.h"

enum { LOCATOR_AT = TOKEN_TEXT_SIZE - TOKEN_SECRET_SIZE, LOCATOR_SIZE = 12, LAST_CHARACTER = 'p' };

void token_locator_write(char text[TOKEN_TEXT_SIZE + 1], struct slice project) {
    char digits[LOCATOR_SIZE + 1];
    snprintf(digits, sizeof digits, "%04" PRIx16 "%08" PRIx32, (uint16_t)slot_of(project),
             (uint32_t)digest_seed(project));
    memcpy(text + LOCATOR_AT, digits, LOCATOR_SIZE);
    text[TOKEN_TEXT_SIZE - 1] = LAST_CHARACTER;
}

bool token_locator_read(struct slice text, struct token_locator *locator) {
    uint64_t number = 0;
    if (token_text_id(text) == 0 || text.data[TOKEN_TEXT_SIZE - 1] != LAST_CHARACTER ||
        !number_parse_hex(slice_make(text.data + LOCATOR_AT, LOCATOR_SIZE), &number)) {
        return false;
    }
    *locator = (struct token_locator){(unsigned)(number >> 32), (uint32_t)number};
    return locator->slot < SLOT_COUNT;
}

bool token_locator_matches(const struct token_locator *locator, struct slice project) {
    return locator->slot == slot_of(project) &&
           locator->name_hash == (uint32_t)digest_seed(project);
}
