#include "backup/store/xml.h"

#include <expat.h>
#include <limits.h>

#include "base/assert.h"

enum { DEPTH_MAX = 32 };

struct xml_reader {
    XML_Parser parser;
    xml_visit_fn *visit;
    void *data;
    struct buffer text;
    unsigned depth;
};

static void on_start(void *data, const char *name, const char **attributes) {
    struct xml_reader *reader = data;
    (void)name;
    (void)attributes;
    reader->text.size = 0;
    if (++reader->depth > DEPTH_MAX) {
        (void)XML_StopParser(reader->parser, XML_FALSE);
    }
}

static void on_text(void *data, const char *text, int size) {
    buffer_append(&((struct xml_reader *)data)->text, text, (size_t)size);
}

static void on_end(void *data, const char *name) {
    struct xml_reader *reader = data;
    if (reader->visit != NULL) {
        reader->visit(reader->data, name, buffer_slice(&reader->text));
    }
    reader->text.size = 0;
    reader->depth--;
}

/* Entities from a document type could expand a small response into a huge one. */
static void on_doctype(void *data) {
    (void)XML_StopParser(((struct xml_reader *)data)->parser, XML_FALSE);
}

bool xml_visit(struct slice xml, xml_visit_fn *visit, void *data) {
    /* S3 keeps a connection alive with white space, which XML forbids before its declaration. */
    while (xml.size > 0 && xml.data[0] <= ' ') {
        xml = slice_make(xml.data + 1, xml.size - 1);
    }
    struct xml_reader reader = {.parser = XML_ParserCreate("UTF-8"), .visit = visit, .data = data};
    ASSERT(reader.parser != NULL);
    XML_SetUserData(reader.parser, &reader);
    XML_SetElementHandler(reader.parser, on_start, on_end);
    XML_SetCharacterDataHandler(reader.parser, on_text);
    XML_SetEndDoctypeDeclHandler(reader.parser, on_doctype);
    bool is_valid =
        xml.size > 0 && xml.size <= INT_MAX &&
        XML_Parse(reader.parser, (const char *)xml.data, (int)xml.size, XML_TRUE) == XML_STATUS_OK;
    XML_ParserFree(reader.parser);
    buffer_free(&reader.text);
    return is_valid;
}

struct xml_search {
    const char *name;
    struct buffer *out;
    bool is_found;
};

static void keep_first(void *data, const char *name, struct slice text) {
    struct xml_search *search = data;
    if (!search->is_found && strcmp(name, search->name) == 0) {
        search->is_found = true;
        buffer_append_slice(search->out, text);
    }
}

bool xml_find(struct slice xml, const char *name, struct buffer *out) {
    struct xml_search search = {.name = name, .out = out};
    (void)xml_visit(xml, keep_first, &search);
    return search.is_found;
}
