/** Restores the keyboard focus when the focused element is removed or disabled. Browsers would otherwise restart
 * keyboard navigation at the top of the page. */

/** The last focused element and its ancestors, innermost first. */
let path: Element[] = [];

const CAN_HAVE_FOCUS =
    "a[href], button:not(:disabled), input:not(:disabled), select, textarea:not(:disabled), summary, [tabindex='0']";

function isSeen(element: Element): boolean {
    return element.getClientRects().length > 0;
}

/** Returns the element to focus within a container. Elements with `data-focus` are preferred. */
function nextIn(place: Element): HTMLElement | undefined {
    const wanted = [...place.querySelectorAll<HTMLElement>("[data-focus]")];
    // Do not pick an arbitrary control of a whole page or section, which should be read from the top.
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
        return; // If the element is disabled, it gets the focus back once it is enabled.
    }
    for (const place of path) {
        if (!place.isConnected) {
            continue;
        }
        if (place.querySelector(".waiting") !== null) {
            return; // Wait until the content has loaded.
        }
        const next = nextIn(place);
        if (next !== undefined) {
            // A disabled element is expected to be enabled again shortly.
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
    // A click on the background removes the focus deliberately.
    addEventListener("pointerdown", () => (path = []), true);
    const later = (): void => {
        if (!is_due) {
            is_due = true;
            // The browser removes the focus from a hidden element only when it renders the next frame.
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
