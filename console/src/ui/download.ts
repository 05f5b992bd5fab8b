import type { Bytes } from "../api/bytes";
import { stream } from "../api/client";

/** Saves a response as a file. A plain link would not send the session's credentials. */
export async function download(path: string, query: Record<string, Bytes>, name: string): Promise<void> {
    const response = await stream(path, { query });
    const url = URL.createObjectURL(await response.blob());
    const link = document.createElement("a");
    link.href = url;
    link.download = name.replace(/[^\w.-]+/g, "_");
    link.click();
    setTimeout(() => URL.revokeObjectURL(url), 60_000);
}
