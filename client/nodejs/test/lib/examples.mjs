// Extracts the JavaScript examples from a page. Paths are relative to the test directory.
import fs from 'node:fs';

export const AsyncFunction = Object.getPrototypeOf(async () => {}).constructor;

// Indented blocks with a statement; the others are shell commands and output.
export function examplesOf(page) {
  const text = fs.readFileSync(new URL(`../${page}`, import.meta.url), 'utf8');
  return [...text.matchAll(/(?<=\n\n)(?: {4}.*\n+)+/g)].map(([block]) => block).filter((block) => /;( +\/\/.*)?$/m.test(block));
}
