/** Pages through a list whose cursors only lead forward. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { number } from "../format";
import { Button } from "../ui/parts";

export const PAGE_ROWS = "50";

export interface Pages {
    cursor: string;
    /** The number of rows on the earlier pages. */
    offset: number;
    forward: (cursor: string, n_rows: number) => void;
    back: () => void;
}

/** Returns to the first page when `list` changes. */
export function usePages(list = ""): Pages {
    const [state, setState] = useState<{ list: string; visited: { cursor: string; offset: number }[] }>({ list, visited: [] });
    if (state.list !== list) {
        setState({ list, visited: [] });
    }
    const visited = state.list === list ? state.visited : [];
    const current = visited.at(-1) ?? { cursor: "", offset: 0 };
    return {
        ...current,
        forward: (cursor, n_rows) => setState({ list, visited: [...visited, { cursor, offset: current.offset + n_rows }] }),
        back: () => setState({ list, visited: visited.slice(0, -1) }),
    };
}

export function Pager({ pages, n_rows, next }: { pages: Pages; n_rows: number; next: string | null }): JSX.Element | null {
    if (pages.cursor === "" && next === null) {
        return null;
    }
    return (
        <div class="buttons pager">
            <span class="hint" role="status">
                {n_rows > 0 ? `Rows ${number(pages.offset + 1)} to ${number(pages.offset + n_rows)}` : "No rows on this page"}
            </span>
            <Button disabled={pages.cursor === ""} onClick={pages.back}>
                Previous
            </Button>
            <Button disabled={next === null} onClick={() => pages.forward(next ?? "", n_rows)}>
                Next
            </Button>
        </div>
    );
}
