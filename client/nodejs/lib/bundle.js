// Whether a bundler has made this package part of another file, where the addon and the server cannot be: required
// before anything else, since an ES module without require() has nothing that Node.js brings either.
'use strict';

/** @param {unknown} [cause] */
function bundled(cause) {
  return new Error(
    'invoke-kv: the native addon cannot be bundled: mark the package as external, with esbuild by ' +
      "--external:invoke-kv, with webpack by externals: { 'invoke-kv': 'commonjs invoke-kv' }, with Next.js by " +
      "serverExternalPackages: ['invoke-kv'] in next.config.js",
    { cause },
  );
}

try {
  require('node:module');
} catch (cause) {
  throw bundled(cause);
}

module.exports = { bundled };
