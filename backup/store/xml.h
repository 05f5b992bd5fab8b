/* Reads XML responses with Expat. Pure and thread-safe. */
#pragma once

#include "base/bytes.h"

/* `text` is the decoded text that directly precedes the end tag. It is valid during the call. */
typedef void xml_visit_fn(void *data, const char *name, struct slice text);

/* Calls `visit`, unless it is NULL, at the end of each element up to the first error. Returns false
 * if the document is incomplete or malformed, or has a document type declaration. */
bool xml_visit(struct slice xml, xml_visit_fn *visit, void *data);
/* Appends the text of the first element with this name. Returns false if there is none. */
bool xml_find(struct slice xml, const char *name, struct buffer *out);
