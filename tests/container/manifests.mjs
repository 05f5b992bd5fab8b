// Checks Kubernetes manifests from standard input against the schemas of its API, and prints them as JSON.
import { readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { parseAllDocuments } from 'yaml'

const require = createRequire(import.meta.url)

// Kubernetes reads YAML 1.1, in which 0440 is octal and yes is a boolean.
const manifests = parseAllDocuments(readFileSync(0, 'utf8'), { version: '1.1' }).map((document) => document.toJS())
for (const manifest of manifests) {
  const models = manifest.kind === 'ServiceMonitor' ? '@kubernetes-models/prometheus-operator' : 'kubernetes-models'
  const { [manifest.kind]: Model } = require(`${models}/${manifest.apiVersion}/${manifest.kind}`)
  new Model(manifest).validate()
}
console.log(JSON.stringify(manifests))
