// @ts-check
// Decides which test files share a process, and which start first.
import { readFileSync } from 'node:fs'
import { dirname, relative } from 'node:path'

/** Modules whose tests are pure or run in virtual time. Most of their CPU time would go to loading and compiling the same code. */
const sharedFolders = /^(client|mvcc|pd|raft|rawkv|sim|store|txn|verify|wire)\//
/** Signs that a file changes or measures its process, or keeps resources until it exits. */
const needsOwnProcess = /steady-clock|startCluster|node:child_process|process\.(env|memoryUsage|on)\b|^t\.teardown/m
const groupFilesMax = 12
/** These start clusters of processes: they take long, and wait for much of that time. */
const slowFiles = /e2e|browser|verify\/command|bench\/smoke|sim\/plants/

/**
 * @param {string} folder  dist/test
 * @param {readonly string[]} files  sorted
 * @returns {{ slow: string[][], quick: string[][] }} the files of each process
 */
export function groupTests(folder, files) {
  /** @type {{ slow: string[][], quick: string[][] }} */
  const groups = { slow: [], quick: [] }
  /** @type {Map<string, string[]>} */
  const open = new Map()
  for (const file of files) {
    const name = relative(folder, file)
    if (slowFiles.test(name)) groups.slow.push([file])
    else if (!sharedFolders.test(name) || needsOwnProcess.test(readFileSync(file, 'utf8'))) groups.quick.push([file])
    else {
      const [module = ''] = dirname(name).split('/')
      let group = open.get(module)
      if (group === undefined || group.length === groupFilesMax) {
        open.set(module, group = [])
        groups.quick.push(group)
      }
      group.push(file)
    }
  }
  return groups
}
