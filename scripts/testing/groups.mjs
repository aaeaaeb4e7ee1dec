// @ts-check
// Decides which test files share a process, and which start first. A process of its own costs a file a second for loading modules, and
// several more until V8 has optimized the same code again.
import { readFileSync } from 'node:fs'
import { relative } from 'node:path'

/** Signs that a file measures or changes its whole process. */
const needsOwnProcess = /memoryUsage|setFlagsFromString|useSockets\(|\nt\.(before|after)Each|process\.(on\(|env(\.\w+|\[[^\]]+\]) = )/
/**
 * The first pattern that matches a file's path gives its family. The files of a family run the same code, and are dealt to this many
 * processes. Families start in this order, so that the longest are not left for the end.
 * @type {readonly { path: RegExp, processes: number }[]}
 */
const families = [
  { path: /^sim\//, processes: 1 },
  { path: /^(client|verify)\//, processes: 2 },
  { path: /^(pd|server\/metrics\/alarms)/, processes: 2 },
  { path: /^(store|txn|rawkv|mvcc|raft|wire)\//, processes: 2 },
  // These wait for real processes for much of their time.
  { path: /\.browser\./, processes: 2 },
  { path: /e2e|^(bench|cli|releases|install)\//, processes: 10 },
  { path: /^(server|backup|dashboard|docs)\//, processes: 3 },
  { path: /^(gateway|coprocessor)\//, processes: 2 },
  { path: /^/, processes: 4 },
]

/**
 * @param {string} folder  dist/test
 * @param {readonly string[]} files  sorted
 * @returns {string[][]} the files of each process, in the order in which to start them
 */
export function groupTests(folder, files) {
  /** @type {Map<string, { family: number, files: string[] }>} */
  const groups = new Map()
  /** @type {Map<string, number>} */
  const dealt = new Map()
  for (const file of files) {
    const text = readFileSync(file, 'utf8')
    const family = families.findIndex(({ path }) => path.test(relative(folder, file)))
    // The steady clock replaces the timers of its process for good.
    const kind = needsOwnProcess.test(text) ? file : `${family} ${text.includes('steady-clock')}`
    const count = dealt.get(kind) ?? 0
    dealt.set(kind, count + 1)
    const key = `${kind} ${count % (families[family]?.processes ?? 1)}`
    groups.set(key, { family, files: [...groups.get(key)?.files ?? [], file] })
  }
  return [...groups.values()].sort((left, right) => left.family - right.family || right.files.length - left.files.length).map(group => group.files)
}
