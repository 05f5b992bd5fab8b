/* The `elements` command prints a collection page by page. */
#include "base/json.h"
#include "client/cli/commands.h"
#include "client/cli/transfer/cli_runner.h"
#include "client/cli/units.h"
#include "formats/transfer/page.h"

enum { PAGE_ELEMENTS = 1000 };

struct paging {
    struct cli *cli;
    struct cli_runner runner;
    struct buffer key;
    struct element_page page;
    int64_t left; /* elements that --limit still allows */
};

static void print_rows(struct cli *cli, struct slice elements) {
    for (struct reader reader = reader_make(elements); !reader_done(&reader);) {
        for (uint32_t n = reader_u32(&reader); n > 0; n--) {
            cli_put_readable(cli, reader_bytes(&reader));
            cli_put(cli, n > 1 ? "\t" : "\n", 1);
        }
    }
}

static void print_page(struct paging *paging) {
    struct cli *cli = paging->cli;
    const struct element_page *page = &paging->page;
    struct buffer next = {0};
    base64_encode(buffer_slice(&page->next), &next);
    paging->left -= (int64_t)elements_measure(buffer_slice(&page->elements)).n_elements;
    if (cli->json) {
        json_open(&cli->out, NULL, '{');
        json_put_text(&cli->out, "type", element_page_type(page)->name);
        json_put_integer(&cli->out, "length", page->length);
        json_put_integer(&cli->out, "version", page->version);
        elements_put_json(&cli->out, element_page_type(page), buffer_slice(&page->elements));
        if (next.size > 0) {
            json_put_bytes(&cli->out, "next", buffer_slice(&next));
        }
        cli_json_close(cli);
    } else {
        print_rows(cli, buffer_slice(&page->elements));
        if (paging->left <= 0 && next.size > 0 && cli_flush(cli) == EXIT_OK) {
            cli_note(cli, "invoke-kv: more elements follow; continue with --after %.*s",
                     (int)next.size, (const char *)next.data);
        }
    }
    buffer_free(&next);
}

static int read_page(struct paging *paging) {
    struct runner *runner = &paging->runner.base;
    element_page_request(runner, buffer_slice(&paging->key), buffer_slice(&paging->page.next),
                         paging->left < PAGE_ELEMENTS ? (uint64_t)paging->left : PAGE_ELEMENTS);
    int code = runner->exec(runner);
    if (code != EXIT_OK) {
        return code;
    }
    struct slice error = element_page_receive(runner, &paging->page);
    if (error.size > 0) {
        return cli_fail(paging->cli, EXIT_REFUSED, "%.*s", (int)error.size,
                        (const char *)error.data);
    }
    return paging->page.version > 0 ? EXIT_OK : key_print_missing(paging->cli, &paging->key);
}

static int print_pages(struct paging *paging) {
    int code = read_page(paging);
    int64_t version = paging->page.version;
    while (code == EXIT_OK) {
        print_page(paging);
        if (paging->page.next.size == 0 || paging->left <= 0 || paging->cli->out_failed) {
            break;
        }
        code = read_page(paging);
    }
    if (paging->page.version != version && code == EXIT_OK) {
        cli_note(paging->cli, "invoke-kv: the collection changed while it was read");
    }
    return code;
}

int run_elements(struct cli *cli, const struct arguments *arguments) {
    const char *limit = argument_option(arguments, "limit");
    const char *after = argument_option(arguments, "after");
    struct paging paging = {.cli = cli, .left = INT64_MAX};
    if (limit != NULL && !units_parse_number(limit, 1, INT64_MAX, &paging.left)) {
        return cli_fail(cli, EXIT_USAGE, "--limit: '%s' is not a positive number", limit);
    }
    cli_runner_init(&paging.runner, cli, true);
    int code = key_read(cli, arguments, arguments->words[0], false, &paging.key);
    if (code == EXIT_OK && after != NULL && !base64_decode(slice_of(after), &paging.page.next)) {
        code = cli_fail(cli, EXIT_USAGE, "--after: '%s' is not a cursor of this command", after);
    }
    code = code == EXIT_OK ? print_pages(&paging) : code;
    element_page_free(&paging.page);
    buffer_free(&paging.key);
    cli_runner_free(&paging.runner);
    return code;
}
