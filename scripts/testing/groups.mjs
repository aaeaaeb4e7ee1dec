// @ts-check
// Decides which test files share a process. A process of its own costs a file a second for loading modules, and
// several more until V8 has optimized the same code again.
import { readFileSync } from 'node:fs'
import { relative } from 'node:path'

/** Signs that a file measures or changes its whole process. */
const needsOwnProcess = /memoryUsage|liveBytes|setFlagsFromString|useSockets\(|\nt\.(before|after)Each|process\.(on\(|env(\.\w+|\[[^\]]+\]) = )/
/**
 * The first entry that matches a file gives its family. The files of a family run the same code, and are dealt to this many processes.
 * @type {readonly { path: RegExp, isSteady?: true, processes: number }[]}
 */
const families = [
  // The steady clock replaces the timers of its process for good. Its files run whole clusters, whatever their folder.
  { path: /^/, isSteady: true, processes: 3 },
  { path: /^sim\//, processes: 1 },
  { path: /^(client|verify)\//, processes: 1 },
  { path: /^(pd|metrics\/alarms|recovery\/unsafe-recovery|http\/pd-api)/, processes: 1 },
  { path: /^(store|txn|rawkv|mvcc|raft|wire)\//, processes: 1 },
  { path: /^(gateway|coprocessor)\//, processes: 1 },
  // These wait for real processes for much of their time.
  { path: /\.browser\./, processes: 1 },
  { path: /e2e|^(bench|cli|deploy|releases|install)\//, processes: 5 },
  { path: /^(server|backup|config|dashboard|datadir|docs|health|http|metrics|recovery|runtime|security|supervisor|tenancy)\//, processes: 2 },
  { path: /^/, processes: 3 },
]

/**
 * @param {string} folder  dist/test
 * @param {readonly string[]} files  sorted
 * @returns {string[][]} the files of each process
 */
export function groupTests(folder, files) {
  /** @type {Map<string, string[]>} */
  const groups = new Map()
  /** @type {Map<string, number>} */
  const dealt = new Map()
  for (const file of files) {
    const text = readFileSync(file, 'utf8')
    const family = families.findIndex(({ path, isSteady = false }) => path.test(relative(folder, file)) && isSteady === text.includes('steady-clock'))
    const kind = needsOwnProcess.test(text) ? file : String(family)
    const count = dealt.get(kind) ?? 0
    dealt.set(kind, count + 1)
    const key = `${kind} ${count % (families[family]?.processes ?? 1)}`
    groups.set(key, [...groups.get(key) ?? [], file])
  }
  return [...groups.values()]
}
