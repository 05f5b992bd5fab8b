import { defineConfig } from "vite";

/** Where `npm run dev` finds a node; by default the first one of scripts/up. */
const node = process.env["NODE_URL"] ?? "http://127.0.0.1:7301";

// The server embeds whatever stands in dist/, under these names.
export default defineConfig({
    base: "./",
    // The first load has a size limit. Classic JSX calls are shorter than those of the automatic runtime,
    // which need a "children" property for each element.
    oxc: {
        // Development mode would add a "__source" property, which Preact renders as an attribute.
        jsx: { runtime: "classic", pragma: "jsxElement", pragmaFrag: "JsxFragment", development: false },
        jsxInject: 'import { createElement as jsxElement, Fragment as JsxFragment } from "preact"',
    },
    build: {
        target: ["chrome123", "firefox121", "safari17.5"],
        modulePreload: false,
        assetsInlineLimit: 0,
        rollupOptions: {
            output: {
                entryFileNames: "app.js",
                assetFileNames: "app[extname]",
                codeSplitting: false,
                // The output is smaller if top-level "const" and "let" are not rewritten to "var".
                topLevelVar: false,
            },
        },
    },
    // The node takes requests of its own page only.
    server: { proxy: { "/api": { target: node, changeOrigin: true, headers: { Origin: node } } } },
});
