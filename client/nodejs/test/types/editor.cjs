// Prints the lines of a file that an editor shows as deprecated: node editor.cjs FILE
const ts = require('typescript');

const DEPRECATED = [6385, 6387];
const [file] = process.argv.slice(2);
const options = {
  strict: true, preserveSymlinks: true, types: ['node'],
  target: ts.ScriptTarget.ES2022, module: ts.ModuleKind.NodeNext, moduleResolution: ts.ModuleResolutionKind.NodeNext,
};
const service = ts.createLanguageService({
  ...ts.sys,
  useCaseSensitiveFileNames: () => true,
  getCompilationSettings: () => options,
  getScriptFileNames: () => [file],
  getScriptVersion: () => '1',
  getScriptSnapshot: (name) => (ts.sys.fileExists(name) ? ts.ScriptSnapshot.fromString(ts.sys.readFile(name) ?? '') : undefined),
  getCurrentDirectory: process.cwd,
  getDefaultLibFileName: ts.getDefaultLibFilePath,
});
const errors = service.getSemanticDiagnostics(file);
if (errors.length > 0) {
  throw new Error(ts.flattenDiagnosticMessageText(errors[0].messageText, '\n'));
}
for (const { code, file: source, start } of service.getSuggestionDiagnostics(file)) {
  if (DEPRECATED.includes(code)) {
    console.log(source.getLineAndCharacterOfPosition(start).line + 1);
  }
}
