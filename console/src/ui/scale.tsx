/** The vertical axis of a chart. */
import type { JSX } from "preact";

/** Rounds the peak up so that the top of the axis and its half are whole, round values. */
export function axisTop(peak: number, is_binary: boolean): number {
    const least = Math.max(2, peak);
    const unit = is_binary ? 1024 ** Math.floor(Math.log2(least) / 10) : 1;
    const decade = 10 ** Math.floor(Math.log10(least / unit));
    const top = decade * ([1, 2, 4, 6, 8].find((step) => step * decade * unit >= least) ?? 10);
    return unit * (is_binary && top >= 1000 ? 1024 : top);
}

export function Scale({ top, format }: { top: number; format: (value: number) => string }): JSX.Element {
    return (
        <div class="scale" aria-hidden="true">
            {[top, top / 2, 0].map((level) => (
                <span key={level}>{format(level)}</span>
            ))}
        </div>
    );
}
