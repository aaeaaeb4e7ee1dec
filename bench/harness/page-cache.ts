import { spawnSync } from 'node:child_process'
import { existsSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { BenchError } from './figures.js'

/** Evicts the tables in a folder, or the files with another suffix, from the page cache, which needs no privileges. @returns their number */
export function dropPageCache(folder: string, suffix = '.sst'): number {
  const files = readdirSync(folder, { recursive: true, withFileTypes: true }).filter(
    entry => entry.isFile() && entry.name.endsWith(suffix),
  )
  for (const file of files) {
    const path = join(file.parentPath, file.name)
    const flags = ['oflag=nocache', 'conv=nocreat,notrunc,fdatasync', 'count=0']
    // A compaction may have deleted the file.
    if (spawnSync('dd', [`of=${path}`, ...flags], { stdio: 'ignore' }).status !== 0 && existsSync(path))
      throw new BenchError(`dd could not evict ${path} from the page cache; install GNU coreutils`)
  }
  return files.length
}
