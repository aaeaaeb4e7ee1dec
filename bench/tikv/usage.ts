/** The memory and disk of a cluster's servers. */
import { spawnSync } from 'node:child_process'
import { lstatSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { BenchError, sumOf } from '../harness/figures.js'
import { residentMib } from '../harness/processes.js'
import type { Usage } from '../harness/subject.js'

const pathsIn = (folders: readonly string[]): string[] =>
  folders.flatMap(folder => readdirSync(folder, { recursive: true, encoding: 'utf8' }).map(name => join(folder, name)))

/** Preallocated space counts, and a hole does not. A store may delete a file meanwhile. */
const allocatedMib = (paths: readonly string[]): number =>
  sumOf(paths.map(path => 512 * (lstatSync(path, { throwIfNoEntry: false })?.blocks ?? 0))) / 2 ** 20

function cachedShareOf(paths: readonly string[]): number {
  // It exits with 1 if a compaction has deleted a file, but still lists the others.
  const flags = ['--bytes', '--noheadings', '--raw', '--output=RES,SIZE']
  const { stdout, stderr } = spawnSync('fincore', [...flags, ...paths], { encoding: 'utf8' })
  const files = [...stdout.matchAll(/^(\d+) (\d+)$/gm)].map(([, cached, size]) => [Number(cached), Number(size)])
  if (files.length === 0) throw new BenchError(`fincore listed none of ${paths.length} table files: ${stderr.trim()}`)
  // It counts whole pages.
  return sumOf(files.map(file => Math.min(...file))) / sumOf(files.map(([, size]) => size!))
}

/** @param hasTables  whether to report on the table files, which both systems keep in `db` */
export function usageOf(pids: readonly number[], storeFolders: readonly string[], hasTables: boolean): Usage {
  const usage = { serverMib: sumOf(pids.map(residentMib)), diskMib: allocatedMib(pathsIn(storeFolders)) }
  if (!hasTables) return usage
  const tables = pathsIn(storeFolders.map(folder => join(folder, 'db'))).filter(path => path.endsWith('.sst'))
  return { ...usage, tableMib: allocatedMib(tables), cachedShare: cachedShareOf(tables) }
}
