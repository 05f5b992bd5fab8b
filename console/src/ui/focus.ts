/** The keyboard goes on where it was: what had the focus often makes way for something else, or cannot be used
 * for a moment, and browsers then begin at the top of the page. */

/** What had the focus last, and all that it stood in, from the inside. */
let path: Element[] = [];

const CAN_HAVE_FOCUS =
    "a[href], button:not(:disabled), input:not(:disabled), select, textarea:not(:disabled), summary, [tabindex='0']";

function isSeen(element: Element): boolean {
    return element.getClientRects().length > 0;
}

/** `data-focus` marks what somebody wants next of all that came instead. */
function nextIn(place: Element): HTMLElement | undefined {
    const wanted = [...place.querySelectorAll<HTMLElement>("[data-focus]")];
    // Of a whole page or a part of it nothing in particular: a page is read from the top.
    const any = place.matches("main")
        ? [place as HTMLElement]
        : place.matches("form, dialog, dd, li, ul, .notice")
          ? [...place.querySelectorAll<HTMLElement>(CAN_HAVE_FOCUS)]
          : [];
    return [...wanted, ...any].find(isSeen);
}

function look(): void {
    const [last] = path;
    if (last === undefined || (document.activeElement !== null && document.activeElement !== document.body)) {
        return;
    }
    if (last.isConnected && isSeen(last)) {
        if (last.matches(CAN_HAVE_FOCUS)) {
            (last as HTMLElement).focus();
        }
        return; // else it will be usable again
    }
    for (const place of path) {
        if (!place.isConnected) {
            continue;
        }
        if (place.querySelector(".waiting") !== null) {
            return; // until that is there
        }
        const next = nextIn(place);
        if (next !== undefined) {
            // What is disabled now will be usable in a moment.
            next.focus({ preventScroll: next === place });
            return;
        }
    }
}

export function keepFocus(): void {
    let is_due = false;
    addEventListener("focusin", ({ target }) => {
        path = [];
        for (let at = target as Element | null; at !== null && at !== document.body; at = at.parentElement) {
            path.push(at);
        }
    });
    // Who clicks beside everything wants no focus.
    addEventListener("pointerdown", () => (path = []), true);
    const later = (): void => {
        if (!is_due) {
            is_due = true;
            // Only then does the browser take the focus from what cannot be seen.
            requestAnimationFrame(() =>
                setTimeout(() => {
                    is_due = false;
                    look();
                }),
            );
        }
    };
    new MutationObserver(later).observe(document.body, {
        childList: true,
        subtree: true,
        attributeFilter: ["disabled", "class"],
    });
}
